"""Builds certificates, chains and revocation lists (RFC 5280). The defaults are ordinary, and a variant replaces single fields."""
import dataclasses
import hashlib
import ipaddress
import itertools
from typing import Optional, Sequence

from support.variants.der import (TRUE, UTF8, bit_string, constructed, element, hours_from_now, integer, octet_string, oid, pem, primitive, sequence,
                                  set_of)
from support.variants.keys import Key, shared_key

ATTRIBUTES = {"CN": "2.5.4.3", "O": "2.5.4.10", "OU": "2.5.4.11", "emailAddress": "1.2.840.113549.1.9.1"}
KEY_USAGES = ["digitalSignature", "nonRepudiation", "keyEncipherment", "dataEncipherment", "keyAgreement", "keyCertSign", "cRLSign"]
PURPOSES = {"serverAuth": "1.3.6.1.5.5.7.3.1", "clientAuth": "1.3.6.1.5.5.7.3.2", "codeSigning": "1.3.6.1.5.5.7.3.3", "anyExtendedKeyUsage": "2.5.29.37.0",
            "msSGC": "1.3.6.1.4.1.311.10.3.3", "nsSGC": "2.16.840.1.113730.4.1", "an unknown purpose": "1.3.6.1.4.1.32473.1"}
UNKNOWN_OID, ANY_POLICY = "1.3.6.1.4.1.32473.2", "2.5.29.32.0"

# Source of serial numbers and of the names of authorities. Distinct names keep variants apart that share a file of authorities.
NUMBERS = itertools.count(1_000_000)


def attribute(kind, value, tag=UTF8):
    return sequence(oid(ATTRIBUTES[kind]), element(tag, value.encode() if isinstance(value, str) else value))


def name(*attributes):
    return sequence(*map(set_of, attributes))


def common_name(value, tag=UTF8):
    return name(attribute("CN", value, tag))


def unique_text():
    return f"authority {next(NUMBERS)}"


def extension(identifier, value, is_critical=False):
    return sequence(oid(identifier), TRUE if is_critical else b"", octet_string(value))


def basic_constraints(is_authority, path_length=None, is_critical=True):
    return extension("2.5.29.19", sequence(TRUE if is_authority else b"", b"" if path_length is None else integer(path_length)), is_critical)


def key_usage(*usages, is_critical=True):
    bits = sum(0x80 >> KEY_USAGES.index(usage) for usage in usages)
    return extension("2.5.29.15", bit_string(bytes([bits]), (bits & -bits).bit_length() - 1) if bits else bit_string(b""), is_critical)


def extended_key_usage(*purposes, is_critical=False):
    return extension("2.5.29.37", sequence(*(oid(PURPOSES[purpose]) for purpose in purposes)), is_critical)


def general_name(text):
    """Encodes "DNS:a.test", "IP:127.0.0.1", "IP:127.0.0.0/8", "email:a@a.test" or "URI:https://a.test". Returns bytes unchanged."""
    if isinstance(text, bytes):
        return text
    kind, _, value = text.partition(":")
    if kind != "IP":
        return primitive({"email": 1, "DNS": 2, "URI": 6}[kind], value.encode())
    address = ipaddress.ip_interface(value)
    return primitive(7, address.ip.packed + (address.netmask.packed if "/" in value else b""))


def alternative_names(*names, is_critical=False):
    return extension("2.5.29.17", sequence(*map(general_name, names)), is_critical)


def name_constraints(permitted=(), excluded=(), is_critical=True):
    trees = [constructed(number, *(sequence(general_name(text)) for text in names)) for number, names in enumerate((permitted, excluded)) if names]
    return extension("2.5.29.30", sequence(*trees), is_critical)


def subject_key_id(identifier, is_critical=False):
    return extension("2.5.29.14", octet_string(identifier), is_critical)


def authority_key_id(identifier, *more, is_critical=False):
    return extension("2.5.29.35", sequence(primitive(0, identifier) if identifier else b"", *more), is_critical)


def policies(*identifiers, is_critical=False):
    return extension("2.5.29.32", sequence(*(sequence(oid(identifier)) for identifier in identifiers)), is_critical)


def key_id(key):
    return hashlib.sha256(key.public).digest()[:20]


@dataclasses.dataclass
class Certificate:
    """A signed certificate. Fields of the type bytes contain DER; an empty value omits the field, and None selects the usual value."""
    subject: bytes
    key: Key
    issuer: Optional["Certificate"] = None  # None for a self-signed certificate
    version: int = 3
    serial: Optional[int] = None
    issuer_name: Optional[bytes] = None
    not_before: bytes = hours_from_now(-24)
    not_after: bytes = hours_from_now(48)
    public_key: Optional[bytes] = None
    unique_ids: bytes = b""
    # Extensions.
    basic: bytes = b""
    usage: bytes = b""
    purposes: bytes = b""
    names: bytes = b""
    subject_id: Optional[bytes] = None
    authority_id: Optional[bytes] = None
    more: bytes = b""
    has_extensions: bool = True
    # Signature.
    signer: Optional[Key] = None
    digest: str = "SHA256"
    salt_bytes: Optional[int] = None
    algorithm: Optional[bytes] = None
    outer_algorithm: Optional[bytes] = None

    def __post_init__(self):
        issuer = self.issuer or self
        signer = self.signer or issuer.key
        algorithm = self.algorithm or signer.algorithm(self.digest, self.salt_bytes)
        extensions = sequence(
            self.basic, self.usage, self.purposes, self.names, subject_key_id(key_id(self.key)) if self.subject_id is None else self.subject_id,
            authority_key_id(key_id(issuer.key)) if self.authority_id is None else self.authority_id, self.more)
        content = sequence(
            b"" if self.version == 1 else constructed(0, integer(self.version - 1)), integer(next(NUMBERS) if self.serial is None else self.serial),
            algorithm, self.issuer_name or issuer.subject, sequence(self.not_before, self.not_after), self.subject, self.public_key or self.key.public,
            self.unique_ids, constructed(3, extensions) if self.has_extensions else b"")
        self.der = sequence(content, self.outer_algorithm or algorithm, bit_string(signer.sign(content, self.digest, self.salt_bytes)))
        self.pem = pem("CERTIFICATE", self.der)

    def but(self, **fields):
        """Returns another certificate that differs in some fields and in its serial number."""
        return dataclasses.replace(self, **fields)


def authority(issuer=None, **fields):
    """Returns a root, or an intermediate with another key than its issuer."""
    depth, above = 0, issuer
    while above:
        depth, above = depth + 1, above.issuer
    usual = {"subject": common_name(unique_text()), "key": shared_key("P-256", f"authority {depth}"), "basic": basic_constraints(True),
             "usage": key_usage("keyCertSign", "cRLSign")}
    return Certificate(issuer=issuer, **usual | fields)


def leaf(issuer, **fields):
    """Returns a certificate for the user alice and for a member at 127.0.0.1."""
    usual = {"subject": common_name("alice"), "key": shared_key("P-256", "leaf"), "basic": basic_constraints(False), "usage": key_usage("digitalSignature"),
             "purposes": extended_key_usage("serverAuth", "clientAuth"), "names": alternative_names("IP:127.0.0.1")}
    return Certificate(issuer=issuer, **usual | fields)


@dataclasses.dataclass
class Chain:
    """The certificates that one side presents, and those that the other side has in its file of authorities."""
    presented: Sequence[Certificate]
    trusted: Sequence[Certificate]
    # True if the TLS negotiation can exclude the certificate, for example for the type of its key. Every other chain must reach the verifier.
    is_negotiable: bool = False


def chain(*levels, is_negotiable=False):
    """Returns a chain from the fields of its root, of each intermediate and of its leaf. Only the root is trusted, and it is not presented."""
    certificates = [authority(**levels[0])]
    for fields in levels[1:-1]:
        certificates.append(authority(certificates[-1], **fields))
    certificates.append(leaf(certificates[-1], **levels[-1]))
    return Chain(certificates[:0:-1], certificates[:1], is_negotiable)


def revocation_list(issuer, serials, version=2, next_update=hours_from_now(48), entry_extension=b"", list_extension=b""):
    """Returns a CRL in DER."""
    entries = [sequence(integer(serial), hours_from_now(-48), entry_extension and sequence(entry_extension)) for serial in serials]
    content = sequence(b"" if version == 1 else integer(version - 1), issuer.key.algorithm(), issuer.subject, hours_from_now(-48), next_update,
                       sequence(*entries) if entries else b"", list_extension and constructed(0, sequence(list_extension)))
    return sequence(content, issuer.key.algorithm(), bit_string(issuer.key.sign(content)))
