"""Variants of certificates and chains. Each is presented by a client, by a peer, and by a server that a member dials."""
from support.variants.der import (BMP, FALSE, GENERALIZED_TIME, IA5, NULL, NUMERIC, PRINTABLE, T61, TRUE, UNIVERSAL, UTC_TIME, UTF8, bit_string, constructed,
                                  element, hours_from_now, integer, octet_string, oid, primitive, sequence, set_of)
from support.variants.keys import ECDSA, PKCS1, shared_key
from support.variants.x509 import (ANY_POLICY, UNKNOWN_OID, Chain, alternative_names, attribute, authority, authority_key_id, basic_constraints, chain,
                                   common_name, extended_key_usage, extension, key_id, key_usage, leaf, name, name_constraints, policies, subject_key_id,
                                   unique_text)

# Users of the server, including the results of plausible misreadings of a common name. Most certificates belong to the first one.
USERS = ["alice", "bob", "Alice", " alice ", "alice\0bob", "alice\0", "\u00e9", "e\u0301", "\U0001f511", "123", "*.a&b", "a,b=c+d/e", "a" * 200]

# Serial numbers in the revocation list of the client and peer ports. etcd compares absolute values (v3.6 `client/pkg/transport/listener_tls.go`).
REVOKED, REVOKED_HIGH_BIT, REVOKED_LONG, REVOKED_NEGATIVE = REVOKED_SERIALS = 7, 0x80, 1 << 170, -9

EXPIRED, FUTURE = {"not_after": hours_from_now(-1)}, {"not_before": hours_from_now(24)}
VERSION_1 = {"version": 1, "has_extensions": False}
WITHOUT_IDS = {"subject_id": b"", "authority_id": b""}


def at_each_level(table, levels=("leaf", "intermediate", "root")):
    """Applies each set of fields to one certificate of an otherwise ordinary chain."""
    positions = {"leaf": lambda fields: chain({}, fields), "intermediate": lambda fields: chain({}, fields, {}), "root": lambda fields: chain(fields, {})}
    return {f"{level} {description}": positions[level](fields) for description, fields in table.items() for level in levels}


def of_leaves(table):
    return at_each_level(table, ["leaf"])


def of_authorities(table):
    return at_each_level(table, ["intermediate", "root"])


def key_usages():
    rsa = shared_key("RSA-2048")
    usages = [["keyEncipherment"], ["dataEncipherment", "keyEncipherment"], ["keyAgreement"], ["nonRepudiation"], ["keyCertSign"]]
    return {
        **at_each_level({"without key usage": {"usage": b""}, "with an empty key usage": {"usage": key_usage()},
                         "with a malformed key usage": {"usage": extension("2.5.29.15", NULL)}}, ["leaf", "intermediate"]),
        **of_leaves({f"with the key usage {', '.join(usage)}": {"usage": key_usage(*usage)} for usage in usages}),
        **of_leaves({f"with RSA and the key usage {', '.join(usage)}": {"key": rsa, "usage": key_usage(*usage)} for usage in usages[:2]}),
        **of_authorities({f"with the key usage {usage}": {"usage": key_usage(usage)} for usage in ("digitalSignature", "cRLSign", "keyCertSign")}),
        "root without key usage": chain({"usage": b""}, {}),
        "root with an uncritical key usage without keyCertSign": chain({"usage": key_usage("cRLSign", is_critical=False)}, {})}


def extended_key_usages():
    def only(*purposes):
        return {"purposes": extended_key_usage(*purposes)}

    singles = ["serverAuth", "clientAuth", "anyExtendedKeyUsage", "codeSigning", "an unknown purpose"]
    return {
        **at_each_level({f"for {purpose}": only(purpose) for purpose in singles}),
        **of_leaves({
            "without extended key usage": {"purposes": b""}, "with an empty extended key usage": only(), "for msSGC": only("msSGC"),
            "for nsSGC": only("nsSGC"), "for codeSigning and anyExtendedKeyUsage": only("codeSigning", "anyExtendedKeyUsage"),
            "for clientAuth and an unknown purpose": only("an unknown purpose", "clientAuth"),
            "with a critical extended key usage": {"purposes": extended_key_usage("serverAuth", "clientAuth", is_critical=True)},
            "with the Netscape type objsign": {"more": extension("2.16.840.1.113730.1.1", bit_string(b"\x10", 4))}}),
        "leaf for anyExtendedKeyUsage below an intermediate for serverAuth": chain({}, only("serverAuth"), only("anyExtendedKeyUsage")),
        "leaf without extended key usage below an intermediate for clientAuth": chain({}, only("clientAuth"), {"purposes": b""}),
        "leaf for clientAuth below an intermediate for serverAuth": chain({}, only("serverAuth"), only("clientAuth")),
        "leaf for clientAuth below an intermediate for anyExtendedKeyUsage": chain({}, only("anyExtendedKeyUsage"), only("clientAuth")),
        "intermediate for anyExtendedKeyUsage below a root for clientAuth": chain(only("clientAuth"), only("anyExtendedKeyUsage"), {})}


def basic_constraints_and_versions():
    def limit(length):
        return {"basic": basic_constraints(True, length)}

    same = {"subject": common_name(unique_text())}
    return {
        **at_each_level({"without basic constraints": {"basic": b""}, "of version 1": VERSION_1, "of version 2": VERSION_1 | {"version": 2},
                         "of version 1 with extensions": {"version": 1}, "of version 3 without extensions": {"has_extensions": False}}),
        **of_authorities({"that is no authority": {"basic": basic_constraints(False)}, "with the path length 0": limit(0),
                          "with uncritical basic constraints": {"basic": basic_constraints(True, is_critical=False)},
                          "without basic constraints and key usage": {"basic": b"", "usage": b""}}),
        **of_leaves({"that is an authority": limit(None), "with a path length": {"basic": basic_constraints(False, 0)}, "of version 4": {"version": 4},
                     "with an explicit cA FALSE": {"basic": extension("2.5.29.19", sequence(FALSE))},
                     "of version 1 with an ignored extended key usage": {"version": 1, "purposes": extended_key_usage("codeSigning")},
                     "with unique IDs": {"unique_ids": primitive(1, b"\0a") + primitive(2, b"\0b")}}),
        "intermediate with a negative path length": chain({}, limit(-1), {}),
        "intermediate with cA TRUE encoded as 1": chain({}, {"basic": extension("2.5.29.19", sequence(b"\x01\x01\x01"))}, {}),
        "one intermediate below the path length 0": chain(limit(0), {}, {}),
        "one intermediate below the path length 1": chain(limit(1), {}, {}),
        "two intermediates below the path length 1": chain(limit(1), {}, {}, {}),
        "intermediate below an intermediate with the path length 0": chain({}, limit(0), {}, {}),
        "intermediate with a greater path length than its root": chain(limit(1), limit(5), {}),
        "self-issued intermediate below the path length 0": chain(same | limit(0), same, {})}


def validity_and_serials():
    return {
        **at_each_level({"that has expired": EXPIRED, "that is not yet valid": FUTURE, "with the serial 0": {"serial": 0},
                         "with a revoked serial": {"serial": REVOKED}}),
        **at_each_level({"with a negative serial": {"serial": -5}}, ["leaf", "intermediate"]),
        **of_leaves({
            "valid until 9999": {"not_after": element(GENERALIZED_TIME, b"99991231235959Z")},
            "valid since 1950": {"not_before": element(UTC_TIME, b"500101000000Z")},
            "valid since the year 1": {"not_before": element(GENERALIZED_TIME, b"00010101000000Z")},
            "valid until 1950": {"not_after": element(UTC_TIME, b"501231235959Z")},
            "valid for longer than its root": {"not_before": hours_from_now(-1000), "not_after": hours_from_now(1000)},
            "with a GeneralizedTime before 2050": {"not_after": hours_from_now(48, GENERALIZED_TIME)},
            "with a time without seconds": {"not_after": hours_from_now(48, form="%y%m%d%H%MZ")},
            "with a time zone": {"not_after": hours_from_now(48, form="%y%m%d%H%M%S+0100")},
            "that has expired in its time zone": {"not_after": hours_from_now(6, form="%y%m%d%H%M%S+1200")},
            "with a time without a zone": {"not_after": hours_from_now(48, form="%y%m%d%H%M%S")},
            "with fractions of a second": {"not_after": hours_from_now(48, GENERALIZED_TIME, "%Y%m%d%H%M%S.5Z")},
            "valid until February 30": {"not_after": element(GENERALIZED_TIME, b"29990230000000Z")},
            "with a serial of 20 bytes": {"serial": 1 << 158}, "with a serial of 40 bytes": {"serial": 1 << 318},
            "with a revoked serial whose high bit is set": {"serial": REVOKED_HIGH_BIT}, "with a revoked serial of 22 bytes": {"serial": REVOKED_LONG},
            "with a serial that ends like a revoked one": {"serial": (1 << 64) + REVOKED},
            "with a serial whose negation is revoked": {"serial": -REVOKED_NEGATIVE}})}


def subjects():
    def named(value, tag=UTF8):
        return {"subject": common_name(value, tag)}

    def having(*attributes):
        return {"subject": name(*attributes)}

    alice, bob, organization = attribute("CN", "alice"), attribute("CN", "bob"), attribute("O", "bob")
    return of_leaves({
        **{f"named {user[:12]!a}": named(user) for user in USERS[1:]},
        "named in a PrintableString": named("alice", PRINTABLE), "named in a PrintableString with * and &": named("*.a&b", PRINTABLE),
        "named in a PrintableString with _": named("a_b", PRINTABLE), "named in an IA5String": named("alice", IA5),
        "named in an IA5String that is not ASCII": named(b"\xe9", IA5), "named in a T61String": named("alice", T61),
        "named in a T61String with Latin-1": named(b"\xe9", T61), "named in a T61String with UTF-8": named("\u00e9", T61),
        "named in a BMPString": named("\u00e9".encode("utf-16-be"), BMP), "named in a terminated BMPString": named("alice\0".encode("utf-16-be"), BMP),
        "named in a BMPString with a noncharacter": named(b"\xfd\xd0", BMP), "named in a NumericString": named("123", NUMERIC),
        "named in a NumericString with letters": named("alice", NUMERIC), "named in a UniversalString": named("alice".encode("utf-32-be"), UNIVERSAL),
        "with an empty common name": named(""), "without a common name": having(organization), "with an empty subject": having(),
        "with an empty subject and critical names": having() | {"names": alternative_names("IP:127.0.0.1", is_critical=True)},
        "named alice and bob": having(alice, bob), "named bob and alice": having(bob, alice), "named alice and nothing": having(alice, attribute("CN", "")),
        "named bob and alice in one RDN": {"subject": sequence(set_of(bob, alice))},
        "named alice and bob in one unsorted RDN": {"subject": sequence(set_of(alice, bob))},
        "with an organization in the RDN of its name": {"subject": sequence(set_of(organization, alice))},
        "with an organization after its name": having(alice, organization),
        "with an organization in a UniversalString": having(attribute("O", "a".encode("utf-32-be"), UNIVERSAL), alice),
        "with an email address in its subject": having(alice, attribute("emailAddress", "bob@a.test", IA5))})


def issuers():
    def issued_by(change):
        text = unique_text()
        return chain({"subject": common_name(text)}, {"issuer_name": change(text)})

    def like_its_root(root_fields, leaf_fields):
        same = {"subject": name(attribute("O", unique_text()), attribute("CN", "alice"))}
        return chain(same | root_fields, same | leaf_fields)

    root, other = authority(), shared_key("P-256", "other")
    issuer_and_serial = constructed(1, constructed(4, common_name("another"))) + primitive(2, b"\x01")
    return {
        "issuer name in another string type": issued_by(lambda text: common_name(text, PRINTABLE)),
        "issuer name in upper case": issued_by(lambda text: common_name(text.upper())),
        "issuer name with a further space": issued_by(lambda text: common_name(text + " ")),
        "leaf with the subject of its root": like_its_root({}, {}),
        "leaf with the subject of its root and no authority key ID": like_its_root({}, {"authority_id": b""}),
        "leaf with the subject of its root and no key IDs": like_its_root(WITHOUT_IDS, WITHOUT_IDS),
        "leaf of version 1 with the subject of its root": like_its_root({}, VERSION_1),
        "leaf with the subject and key of its root": like_its_root({}, {"key": root.key}),
        "leaf with the subject, key and names of its root": like_its_root({"names": alternative_names("IP:127.0.0.1")}, {"key": root.key}),
        **at_each_level({"without key IDs": WITHOUT_IDS, "with a wrong authority key ID": {"authority_id": authority_key_id(b"wrong")},
                         "with another subject key ID": {"subject_id": subject_key_id(b"another")}, "with a wrong signature": {"signer": other}}),
        **of_leaves({"with the key of its root": {"key": root.key},
                     "with a wrong issuer and serial in its authority key ID": {"authority_id": authority_key_id(b"", issuer_and_serial)},
                     "with a critical authority key ID": {"authority_id": authority_key_id(key_id(root.key), is_critical=True)},
                     "with a critical subject key ID": {"subject_id": subject_key_id(b"leaf", is_critical=True)}})}


def roots_with_one_name():
    other, found = shared_key("P-256", "other"), {}
    # Fields of the issuing root, of the root with the same name, and of the leaf.
    table = {
        "another key": ({}, {"key": other}, {}),
        "another key and no key IDs": (WITHOUT_IDS, WITHOUT_IDS | {"key": other}, WITHOUT_IDS),
        "another key that the leaf names": ({}, {"key": other}, {"authority_id": authority_key_id(key_id(other))}),
        "an RSA key and no key IDs": (WITHOUT_IDS, WITHOUT_IDS | {"key": shared_key("RSA-2048")}, WITHOUT_IDS),
        "the same key, but expired": ({}, EXPIRED, {}),
        "the same key, but for codeSigning": ({}, {"purposes": extended_key_usage("codeSigning")}, {}),
        "the same key, but constrained": ({}, {"more": name_constraints(excluded=["IP:127.0.0.0/8"])}, {}),
        "another key, while the issuer has expired": (EXPIRED, {"key": other}, {})}
    for description, (root_fields, twin_fields, leaf_fields) in table.items():
        for position, step in (("before", 1), ("after", -1)):
            root = authority(**root_fields)
            twin = authority(subject=root.subject, **twin_fields)
            found[f"root {position} one with its name and {description}"] = Chain([leaf(root, **leaf_fields)], [root, twin][::step])
    return found


def paths():
    # Each row names the presented and the trusted certificates. The regular chain is: leaf, lower, upper, root.
    table = {
        "complete chain": ("leaf lower upper", "root"),
        "chain with its root": ("leaf lower upper root", "root"),
        "chain with its root, which is not trusted": ("leaf lower upper root", ""),
        "chain in another order": ("leaf root upper lower", "root"),
        "chain with a repeated intermediate": ("leaf lower lower upper", "root"),
        "chain with a repeated leaf": ("leaf leaf lower upper", "root"),
        "chain with an unrelated certificate": ("leaf other lower upper", "root"),
        "chain with an unrelated expired certificate": ("leaf lower upper expired_other", "root"),
        "chain with an unrelated revoked certificate": ("leaf lower upper revoked_other", "root"),
        "chain with an unrelated malformed certificate": ("leaf lower upper malformed_other", "root"),
        "chain with a revoked copy of its root": ("leaf lower upper revoked_root", "root"),
        "chain with an expired copy of its root": ("leaf lower upper expired_root", "root"),
        "chain with a valid copy of its expired root": ("leaf lower upper root", "expired_root"),
        "chain without its lower intermediate": ("leaf upper", "root"),
        "chain without its upper intermediate": ("leaf lower", "root"),
        "chain with an expired and a renewed intermediate": ("leaf expired_lower lower upper", "root"),
        "chain with a renewed and an expired intermediate": ("leaf lower expired_lower upper", "root"),
        "chain with another key under the name of its intermediate": ("leaf rekeyed_lower lower upper", "root"),
        "trusted lower intermediate": ("leaf", "lower"),
        "trusted upper intermediate": ("leaf lower", "upper"),
        "trusted intermediate that is also presented": ("leaf lower upper root", "lower"),
        "trusted intermediates and root": ("leaf", "root upper lower"),
        "trusted intermediate of an expired root": ("leaf lower", "upper expired_root"),
        "trusted intermediate that has expired": ("leaf", "expired_lower upper root"),
        "trusted intermediate that has expired and is presented renewed": ("leaf lower upper", "expired_lower root"),
        "trusted intermediate with a revoked serial": ("leaf", "revoked_lower"),
        "trusted leaf": ("leaf", "leaf"),
        "trusted leaf that has expired": ("expired_leaf", "expired_leaf"),
        "trusted leaf with the same subject and key": ("leaf", "expired_leaf"),
        "cross-signed root": ("leaf lower upper crossed_root", "other"),
        "cross-signed root after the self-signed one": ("leaf lower upper root crossed_root", "other"),
        "cross-signed root whose signer is not trusted": ("leaf lower upper crossed_root other", "root"),
        "cross-signed root whose signer has expired": ("leaf lower upper crossed_root", "expired_other root"),
        "intermediate with two issuers, the second one trusted": ("leaf lower upper crossed_upper", "other"),
        "roots that sign each other, one trusted": ("leaf lower upper crossed_root crossed_other", "other"),
        "roots that sign each other, none trusted": ("leaf lower upper crossed_root crossed_other", "")}
    found = {}
    for description, row in table.items():
        named = hierarchy()
        found[description] = Chain(*([named[member] for member in members.split()] for members in row))
    return found | {f"chain with {count} intermediates": chain({}, *[{"key": shared_key("P-256", "other")}] * count, {}) for count in (12, 100)}


def hierarchy():
    """Returns the certificates that the rows of `paths` name."""
    root, other = authority(), authority(key=shared_key("P-256", "other"))
    upper = authority(root)
    lower = authority(upper)
    named = {"root": root, "other": other, "upper": upper, "lower": lower, "leaf": leaf(lower)}
    return named | {
        **{f"expired_{member}": named[member].but(**EXPIRED) for member in ("root", "other", "lower", "leaf")},
        **{f"revoked_{member}": named[member].but(serial=REVOKED) for member in ("root", "other", "lower")},
        "malformed_other": other.but(more=other.basic), "rekeyed_lower": lower.but(key=other.key, subject_id=subject_key_id(key_id(lower.key))),
        "crossed_root": root.but(issuer=other), "crossed_upper": upper.but(issuer=other), "crossed_other": other.but(issuer=root)}


def self_signed_leaves():
    def self_signed(is_trusted=True, **fields):
        certificate = leaf(None, subject=name(attribute("O", unique_text()), attribute("CN", "alice")), **fields)
        return Chain([certificate], [certificate] if is_trusted else [])

    return {
        "self-signed leaf that is not trusted": self_signed(False),
        "self-signed leaf": self_signed(),
        "self-signed leaf that is an authority": self_signed(basic=basic_constraints(True), usage=b"", purposes=b""),
        "self-signed leaf of version 1": self_signed(**VERSION_1),
        "self-signed leaf with SHA-1": self_signed(digest="SHA1"),
        "self-signed leaf for serverAuth": self_signed(purposes=extended_key_usage("serverAuth")),
        "self-signed leaf with an unknown critical extension": self_signed(more=extension(UNKNOWN_OID, NULL, True))}


def constrained_names():
    def constrained(*names, **constraints):
        return chain({}, {"more": name_constraints(**constraints)}, {"names": alternative_names("IP:127.0.0.1", *names)})

    # Pairs of a constraint and a name of the leaf, which also has the address 127.0.0.1.
    pairs = [
        ("DNS:a.test", "DNS:a.test"), ("DNS:a.test", "DNS:m.A.test"), ("DNS:a.test", "DNS:ba.test"), ("DNS:.a.test", "DNS:a.test"),
        ("DNS:.a.test", "DNS:m.a.test"), ("DNS:a.test", "DNS:*.a.test"), ("DNS:m.a.test", "DNS:*.a.test"), ("DNS:", "DNS:a.test"),
        ("DNS:a.test", "DNS:a.test."), ("DNS:a.test", "email:m@b.test"), ("IP:127.0.0.0/8", "IP:127.0.0.2"), ("IP:127.0.0.0/8", "IP:::1"),
        ("IP:10.0.0.0/8", "DNS:a.test"), ("IP:::/0", "DNS:a.test"), ("email:a.test", "email:m@a.test"), ("email:a.test", "email:m@sub.a.test"),
        ("email:m@a.test", "email:M@a.test"), ("URI:a.test", "URI:spiffe://a.test/m"), ("URI:a.test", "URI:https://m.a.test:1/"),
        ("URI:a.test", "URI:https://127.0.0.1/"), ("URI:a.test", "URI:urn:a")]
    directory, only_a = constructed(4, name(attribute("O", "another"))), {"more": name_constraints(["DNS:a.test"])}
    return {
        **{f"{own} with {kind} {constraint}": constrained(own, **{kind: [constraint]}) for constraint, own in pairs for kind in ("permitted", "excluded")},
        "name that is permitted and excluded": constrained("DNS:m.a.test", permitted=["DNS:a.test"], excluded=["DNS:m.a.test"]),
        "name in the second permitted domain": constrained("DNS:b.test", permitted=["DNS:a.test", "DNS:b.test"]),
        "second name outside of the permitted domain": constrained("DNS:a.test", "DNS:b.test", permitted=["DNS:a.test"]),
        "name outside of an uncritical constraint": constrained("DNS:b.test", permitted=["DNS:a.test"], is_critical=False),
        "name outside of the constraint of the root": chain(only_a, {}, {"names": alternative_names("IP:127.0.0.1", "DNS:b.test")}),
        "name of an intermediate outside of the constraint of the root": chain(only_a, {"names": alternative_names("DNS:b.test")}, {}),
        "name of a leaf outside of its own constraint": chain({}, only_a | {"names": alternative_names("IP:127.0.0.1", "DNS:b.test")}),
        "common name outside of the permitted domain": chain(only_a, {"subject": common_name("b.test")}),
        "subject outside of a critical directory constraint": constrained(permitted=[directory]),
        "subject outside of an uncritical directory constraint": constrained(permitted=[directory], is_critical=False),
        "empty name constraints": constrained(),
        "name constraint with a malformed domain": constrained(excluded=["DNS:a..test"]),
        "name constraint with a gap in its mask": constrained(excluded=[primitive(7, bytes([10, 0, 0, 0, 255, 0, 255, 0]))])}


def extensions():
    def with_name(text):
        return {"names": alternative_names("IP:127.0.0.1", text)}

    unknown, location = extension(UNKNOWN_OID, NULL), primitive(6, b"http://a.test/")
    access, points = sequence(sequence(oid("1.3.6.1.5.5.7.48.1"), location)), sequence(sequence(constructed(0, constructed(0, location))))
    other_name = constructed(0, oid(UNKNOWN_OID), constructed(0, element(UTF8, b"bob")))
    return {
        **at_each_level({"with an unknown extension": {"more": unknown},
                         "with an unknown critical extension": {"more": extension(UNKNOWN_OID, NULL, True)}}),
        **at_each_level({"with a repeated unknown extension": {"more": unknown * 2},
                         "with a repeated key usage": {"more": key_usage("digitalSignature", "keyCertSign")}}, ["leaf", "intermediate"]),
        **of_leaves({
            "with an explicitly uncritical extension": {"more": sequence(oid(UNKNOWN_OID), FALSE, octet_string(NULL))},
            "with an extension of 20 kB": {"more": extension(UNKNOWN_OID, octet_string(bytes(20_000)))},
            "with a critical Netscape type": {"more": extension("2.16.840.1.113730.1.1", bit_string(b"\xc0", 6), True)},
            "with a malformed Netscape type": {"more": extension("2.16.840.1.113730.1.1", NULL)},
            "with authority information": {"more": extension("1.3.6.1.5.5.7.1.1", access)},
            "with critical authority information": {"more": extension("1.3.6.1.5.5.7.1.1", access, True)},
            "with critical distribution points": {"more": extension("2.5.29.31", points, True)},
            "with malformed distribution points": {"more": extension("2.5.29.31", TRUE)},
            "with proxy information": {"more": extension("1.3.6.1.5.5.7.1.14", sequence(sequence(oid("1.3.6.1.5.5.7.21.1"))))},
            "with a malformed extended key usage": {"purposes": extension("2.5.29.37", sequence(NULL))},
            "with repeated alternative names": {"more": alternative_names("IP:127.0.0.1")},
            "without alternative names": {"names": b""}, "with an empty list of alternative names": {"names": alternative_names()},
            "with only a critical otherName": {"names": alternative_names(other_name, is_critical=True)},
            "with an otherName": with_name(other_name), "with an address of 5 bytes": with_name(primitive(7, bytes(5))),
            "with a DNS name that is not ASCII": with_name("DNS:\u00e9.test"), "with an empty DNS name": with_name("DNS:"),
            "with a space in a DNS name": with_name("DNS:a b"), "with a malformed email address": with_name("email:nobody"),
            "with a SPIFFE ID": with_name("URI:spiffe://a.test/bob"), "with a space in the host of a URI": with_name("URI:https://a b/"),
            "with an empty label in the host of a URI": with_name("URI:https://a..test/")})}


def certificate_policies():
    def having(*parts):
        return {"more": b"".join(parts)}

    def constraints(require_explicit, inhibit_mapping=b""):
        return extension("2.5.29.36", sequence(primitive(0, require_explicit), inhibit_mapping and primitive(1, inhibit_mapping)), True)

    def mapping(source, target):
        return extension("2.5.29.33", sequence(sequence(oid(source), oid(target))), True)

    first, second = UNKNOWN_OID + ".1", UNKNOWN_OID + ".2"
    one, other, every, required = policies(first), policies(second), policies(ANY_POLICY), constraints(b"\0")
    inhibit_any = extension("2.5.29.54", integer(0), True)
    return {
        **of_leaves({"with a critical policy": having(policies(first, is_critical=True)), "with a repeated policy": having(policies(first, first)),
                     "with a policy with a large arc": having(policies(f"2.25.{1 << 120}")), "with malformed policies": having(extension("2.5.29.32", NULL)),
                     "that requires a policy and has none": having(required)}),
        "policy that differs from that of the intermediate": chain({}, having(one), having(other)),
        "required policy": chain({}, having(one, required), having(one)),
        "required policy that is missing": chain({}, having(one, required), {}),
        "required policy that differs": chain({}, having(one, required), having(other)),
        "required policy that only the root requires": chain(having(one, required), {}),
        "required policy after more certificates than the chain has": chain({}, having(one, constraints(b"\5")), {}),
        "required policy below anyPolicy": chain({}, having(every, required), having(other)),
        "required policy that anyPolicy satisfies": chain({}, having(one, required), having(every)),
        "required policy with anyPolicy inhibited": chain({}, having(one, required, inhibit_any), having(every)),
        "required policy that is mapped": chain({}, having(one, required, mapping(first, second)), having(other)),
        "required policy that is mapped to another": chain({}, having(one, required, mapping(first, second)), having(one)),
        "required policy with mapping inhibited": chain({}, having(one, constraints(b"\0", b"\0")), having(one, mapping(first, second)), having(other)),
        "mapping to anyPolicy": chain({}, having(one, mapping(first, ANY_POLICY)), having(one))}


def algorithms():
    rsa, own = {"key": shared_key("RSA-2048")}, shared_key("P-256", "leaf")
    usual = ["P-384", "P-521", "RSA-1024", "RSA-2048", "RSA-2048 with the exponent 3", "Ed25519"]
    rare = ["P-224", "secp256k1", "RSA-768", "Ed448"]
    encodings = {"a compressed point": "-conv_form compressed", "explicit curve parameters": "-param_enc explicit"}
    # In TLS 1.3, OpenSSL presents no leaf with a signature that the other side has not listed. TLS 1.2 still delivers it.
    unlisted = {"SHA224", "SHA3-256", "MD5"}
    return {
        **of_leaves({f"with the key {kind}": {"key": shared_key(kind)} for kind in usual}),
        **{f"leaf with the key {kind}": chain({}, {"key": shared_key(kind)}, is_negotiable=True) for kind in (*rare, "RSA-PSS")},
        **{f"leaf with {description}": chain({}, {"public_key": own.convert(f"ec -pubout -outform DER {option}")}, is_negotiable=True)
           for description, option in encodings.items()},
        **at_each_level({f"with the key {kind}": {"key": shared_key(kind)} for kind in usual + rare if kind != "Ed448"}, ["intermediate"]),
        **at_each_level({f"with the key {kind}": {"key": shared_key(kind)} for kind in ("RSA-768", "RSA-1024", "Ed25519")}, ["root"]),
        "intermediate signed with Ed448": chain({"key": shared_key("Ed448")}, {}, {}),
        **{f"leaf signed with ECDSA and {digest}": chain({}, {"digest": digest}, is_negotiable=digest in unlisted) for digest in ECDSA},
        **{f"leaf signed with RSA and {digest}": chain(rsa, {"digest": digest}, is_negotiable=digest in unlisted) for digest in PKCS1},
        **{f"leaf signed with PSS, {digest} and a salt of {size} bytes": chain(rsa, {"digest": digest, "salt_bytes": size})
           for digest, size in (("SHA256", 32), ("SHA384", 48), ("SHA512", 64), ("SHA256", 0), ("SHA256", 222))},
        "leaf signed by an intermediate with the key RSA-PSS": chain({}, {"key": shared_key("RSA-PSS")}, {"salt_bytes": 32}),
        **of_authorities({"signed with SHA1": {"digest": "SHA1"}}),
        "root signed with MD5": chain(rsa | {"digest": "MD5"}, {}),
        "leaf signed with RSA without NULL parameters": chain(rsa, {"algorithm": sequence(oid(PKCS1["SHA256"]))}),
        **of_leaves({"signed with ECDSA with NULL parameters": {"algorithm": sequence(oid(ECDSA["SHA256"]), NULL)},
                     "with two different signature algorithms": {"outer_algorithm": sequence(oid(ECDSA["SHA256"]), NULL)},
                     "with an ECDSA signature labelled RSA": {"algorithm": rsa["key"].algorithm()}})}


# Functions that return chains by description.
GROUPS = [key_usages, extended_key_usages, basic_constraints_and_versions, validity_and_serials, subjects, issuers, roots_with_one_name, paths,
          self_signed_leaves, constrained_names, extensions, certificate_policies, algorithms]
