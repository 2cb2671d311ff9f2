"""Variants of the files that a member reads: its certificate and key, the authorities, and the revocation list."""
import dataclasses
from typing import Optional, Sequence

from support.variants.chains import EXPIRED, REVOKED, VERSION_1
from support.variants.der import NULL, element, hours_from_now, pem
from support.variants.keys import shared_key
from support.variants.x509 import UNKNOWN_OID, Chain, authority, extended_key_usage, extension, key_usage, leaf, revocation_list


@dataclasses.dataclass
class Files:
    """The contents of a member's files, and the clients that try to connect to it."""
    certificate: bytes
    key: bytes
    authorities: bytes
    clients: Sequence[Chain]
    revocations: Optional[bytes] = None

    def but(self, **fields):
        return dataclasses.replace(self, **fields)


def ordinary(root, **fields):
    """Returns valid files. `fields` are those of the member's certificate."""
    own = leaf(root, **fields)
    return Files(own.pem, own.key.pem, root.pem, [Chain([leaf(root)], [])])


def key_files():
    root = authority()
    kinds = ["RSA-1024", "RSA-2048", "RSA-2048 with three primes", "RSA-PSS", "P-256", "P-384", "P-521", "secp256k1", "Ed25519", "Ed448"]
    files = {kind: ordinary(root, key=shared_key(kind)) for kind in kinds}
    rsa, curve, edwards, other = shared_key("RSA-2048"), shared_key("P-256"), shared_key("Ed25519"), shared_key("P-256", "other")
    pkcs1, sec1 = rsa.convert("rsa -traditional -outform DER"), curve.convert("ec -outform DER")
    # Rows of (format, key, content, labels).
    labelled = [
        ("PKCS #1", rsa, pkcs1, ["RSA PRIVATE KEY", "PRIVATE KEY", "EC PRIVATE KEY"]), ("SEC 1", curve, sec1, ["EC PRIVATE KEY", "PRIVATE KEY"]),
        ("PKCS #8", rsa, rsa.pkcs8, ["RSA PRIVATE KEY"]), ("PKCS #8", edwards, edwards.pkcs8, ["ED25519 PRIVATE KEY"]),
        ("PKCS #8", curve, curve.pkcs8, ["EC PRIVATE KEY", "ENCRYPTED PRIVATE KEY", "ECPRIVATE KEY", "private key"])]
    contents = {
        "after EC PARAMETERS": curve.convert("ec -param_out") + pem("EC PRIVATE KEY", sec1), "after a public key": pem("PUBLIC KEY", curve.public) + curve.pem,
        "without its public point": curve.convert("ec -no_public"), "with a compressed point": curve.convert("ec -conv_form compressed"),
        "with explicit curve parameters": curve.convert("ec -param_enc explicit"), "before another key": curve.pem + other.pem,
        "after another key": other.pem + curve.pem, "after a malformed key": pem("PRIVATE KEY", b"junk") + curve.pem,
        "with bytes after its DER": pem("PRIVATE KEY", curve.pkcs8 + b"\0\0"), "with a header": pem("PRIVATE KEY", curve.pkcs8, headers="Comment: a\n\n"),
        "encrypted in PKCS #8": curve.convert("pkcs8 -topk8 -passout pass:secret"), "encrypted in SEC 1": curve.convert("ec -aes128 -passout pass:secret"),
        "in DER": curve.pkcs8, "of another certificate": other.pem, "of another type": rsa.pem, "in an empty file": b""}
    return {
        **{f"key {kind}": variant for kind, variant in files.items()},
        **{f"key {key.kind} in {form} labelled {label}": files[key.kind].but(key=pem(label, content))
           for form, key, content, labels in labelled for label in labels},
        **{f"key {description}": files["P-256"].but(key=content) for description, content in contents.items()}}


def certificate_files():
    root = authority()
    middle, files = authority(root), ordinary(root)
    own = leaf(middle)
    contents = {
        "with its chain": own.pem + middle.pem + root.pem, "after its intermediate": middle.pem + own.pem,
        "with an unrelated certificate": own.pem + authority().pem,
        "with an intermediate signed with SHA-1": own.pem + middle.but(digest="SHA1").pem,
        "with an intermediate labelled X509 CERTIFICATE": own.pem + pem("X509 CERTIFICATE", middle.der),
        "after another block": pem("OTHER", b"junk") + own.pem, "after a malformed certificate": pem("CERTIFICATE", b"junk") + own.pem,
        **{f"labelled {label}": pem(label, own.der) for label in ("X509 CERTIFICATE", "TRUSTED CERTIFICATE")},
        "with bytes after its DER": pem("CERTIFICATE", own.der + b"\0\0"), "in DER": own.der, "in an empty file": b""}
    fields = {
        "that has expired": EXPIRED, "of version 1": VERSION_1, "signed with SHA-1": {"digest": "SHA1"}, "with a negative serial": {"serial": -5},
        "with a repeated extension": {"more": extension(UNKNOWN_OID, NULL) * 2}, "for clientAuth": {"purposes": extended_key_usage("clientAuth")},
        "with RSA and the key usage keyEncipherment": {"key": shared_key("RSA-2048"), "usage": key_usage("keyEncipherment")}}
    combined = {"certificate and key": own.pem + files.key, "key, certificate and intermediate": files.key + own.pem + middle.pem}
    return {
        **{f"certificate {description}": files.but(certificate=content) for description, content in contents.items()},
        **{f"certificate {description}": ordinary(root, **own_fields) for description, own_fields in fields.items()},
        **{f"one file with {description}": files.but(certificate=content, key=content) for description, content in combined.items()}}


def pem_syntax():
    """Changes the certificate, the key and the authorities in the same way."""
    def rewrapped(text, separator):
        first, *body, last = text.splitlines()
        return b"\n".join([first, separator.join(body), last, b""])

    changes = {
        "with CRLF": lambda text: text.replace(b"\n", b"\r\n"),
        "with CR": lambda text: text.replace(b"\n", b"\r"),
        "without a final newline": bytes.rstrip,
        "between text": lambda text: b"Bag Attributes\n    name: a\n" + text + b"junk\n",
        "after a line of binary data": lambda text: b"\0\xff\xfe\n" + text,
        "after a byte order mark": lambda text: b"\xef\xbb\xbf" + text,
        "after an unfinished block": lambda text: text[:100] + b"\n" + text,
        "after a block with invalid Base64": lambda text: text.replace(b"-\nM", b"-\n!") + text,
        "with spaces at the ends of lines": lambda text: text.replace(b"\n", b" \t\n"),
        "with an indented first line": lambda text: b"  " + text,
        "with indented Base64": lambda text: rewrapped(text, b"\n  "),
        "with Base64 in one line": lambda text: rewrapped(text, b""),
        "with empty lines in Base64": lambda text: rewrapped(text, b"\n\n"),
        "with another label at the end": lambda text: text.replace(b"-----END ", b"-----END X"),
        "with text after the last dashes": lambda text: text.rstrip() + b"junk\n"}
    files = ordinary(authority())
    return {f"PEM {description}": files.but(certificate=change(files.certificate), key=change(files.key), authorities=change(files.authorities))
            for description, change in changes.items()}


def authority_files():
    """Connects a client of the first authority, and a client of the second one."""
    first, second = authority(), authority()
    files = ordinary(first).but(clients=[Chain([leaf(root)], []) for root in (first, second)])
    contents = {
        "in an empty file": b"", "in a file with only text": b"junk\n", "in DER": first.der, "with only the first": first.pem,
        "with both": first.pem + second.pem, "with a repeated certificate": first.pem * 2 + second.pem,
        "without a newline between them": first.pem.rstrip() + second.pem, "with a truncated second block": first.pem + second.pem[:200],
        **{f"with the second labelled {label}": first.pem + pem(label, second.der) for label in ("TRUSTED CERTIFICATE", "OTHER")},
        "with a header in the second": first.pem + pem("CERTIFICATE", second.der, headers="Comment: a\n\n"),
        "with bytes after the DER of the second": first.pem + pem("CERTIFICATE", second.der + b"\0\0"),
        "with a private key": first.pem + first.key.pem, "with a revocation list": first.pem + pem("X509 CRL", revocation_list(first, [])),
        "with a malformed certificate": first.pem + pem("CERTIFICATE", b"junk"),
        "with a negative serial in the second": first.pem + second.but(serial=-5).pem,
        "with a repeated extension in the second": first.pem + second.but(more=second.basic).pem,
        "with the key secp256k1 in the second": first.pem + second.but(key=shared_key("secp256k1")).pem}
    return {f"authorities {description}": files.but(authorities=content) for description, content in contents.items()}


def revocation_files():
    """Connects a client with a valid certificate, and a client with the serial number in the list."""
    root = authority()
    files = ordinary(root).but(clients=[Chain([leaf(root, serial=serial)], []) for serial in (None, REVOKED)])

    def listing(issuer=root, **fields):
        return revocation_list(issuer, [REVOKED], **fields)

    contents = {
        "in DER": listing(), "in PEM": pem("X509 CRL", listing()), "of version 1": listing(version=1), "without entries": revocation_list(root, []),
        "with 5,000 entries": revocation_list(root, [*range(100, 5099), REVOKED]), "that has expired": listing(next_update=hours_from_now(-1)),
        "without a next update": listing(next_update=b""), "of another authority": listing(authority(key=shared_key("P-256", "other"))),
        "with an unknown critical extension": listing(list_extension=extension(UNKNOWN_OID, NULL, True)),
        "with the reason removeFromCRL": listing(entry_extension=extension("2.5.29.21", element(10, b"\x08"))),
        "before further bytes": listing() + b"junk", "after a list without entries": revocation_list(root, []) + listing(),
        "that is truncated": listing()[:-10], "in an empty file": b""}
    return {f"revocation list {description}": files.but(revocations=content) for description, content in contents.items()}


# Functions that return files by description.
GROUPS = [key_files, certificate_files, pem_syntax, authority_files, revocation_files]
