"""Compares the verdicts on variants of certificates, chains, names and files with those of etcd 3.6.14. `support/variants` generates the variants.

The verdicts are recorded, because etcd 3.5.1 has the rules of an old Go. The releases in $MARTLET_ETCD_RELEASES verify the record.
Tests/Golden/README.md describes its format, and how to record further variants."""
import functools
import os
import pathlib
from concurrent.futures import ThreadPoolExecutor

import pytest

from support.checks import check, note
from support.servers import GOLDEN, RELEASES, SERVER, etcd_program, log_records, wait_until
from support.variants import chains, files, names
from support.variants.members import Member, on_ports, trusting, when_dialing, with_files
from support.variants.probes import TLS12, TLS13, Dialer
from support.variants.x509 import Chain, alternative_names, chain, common_name, extended_key_usage

RECORD, RECORDED_RELEASE = pathlib.Path(GOLDEN, "3.6.14", "certificate-verdicts.txt"), "3.6.14"
VERIFYING_RELEASES = (RECORDED_RELEASE, "3.7.1")
PROGRAMS = {"Martlet": SERVER} | {release: etcd_program(release) for release in VERIFYING_RELEASES if release in RELEASES}

# Verdicts of Martlet that differ on purpose, by section and variant. Each has a row in docs/differences.md.
DIFFERENCES = {
    "chains (client | peer | server)": {"leaf with the key P-224": "rejected | rejected | rejected"},
    "files": {"revocation list in PEM": "accepted | rejected", "revocation list of version 1": "accepted | rejected"}}

each_program = pytest.mark.parametrize("program", ["Martlet", *(
    pytest.param(release, marks=pytest.mark.skipif(release not in RELEASES, reason=f"etcd {release} is missing")) for release in VERIFYING_RELEASES)])


@pytest.fixture(scope="module", autouse=True)
def name_service(tmp_path_factory):
    with names.name_service(tmp_path_factory.mktemp("names")):
        yield


def read_record():
    """Returns the verdicts by section and variant."""
    sections = [text.splitlines() for text in RECORD.read_text("ascii").split("\n\n") if text]
    return {lines[0].removeprefix("# "): dict(line.split(" -> ") for line in lines[1:]) for lines in sections}


def write_record(sections):
    texts = [f"# {section}\n" + "".join(f"{variant} -> {verdict}\n" for variant, verdict in verdicts.items()) for section, verdicts in sections.items()]
    RECORD.write_text("\n".join(texts), "ascii")


def compare(program, section, columns):
    """Compares lists of verdicts, by variant, with a section of the record."""
    got = {variant: " | ".join(verdicts) for variant, verdicts in columns.items()}
    if program == RECORDED_RELEASE and os.environ.get("MARTLET_RECORD_VERDICTS"):
        write_record(read_record() | {section: got})
    expected = read_record().get(section, {}) | (DIFFERENCES.get(section, {}) if program == "Martlet" else {})
    different = [f"{variant}: expected [{expected.get(variant)}], got [{got.get(variant)}]"
                 for variant in expected | got if expected.get(variant) != got.get(variant)]
    note(f"{section}: {len(got)} variants")
    check(f"{program} has the recorded verdicts on {section}", not different, "\n".join([f"{len(different)} of {len(got)} variants differ:", *different]))


@functools.cache
def generate(module):
    """Returns the variants of all groups in a module."""
    pairs = [pair for group in module.GROUPS for pair in group().items()]
    assert len(dict(pairs)) == len(pairs), "two variants have the same description"
    return dict(pairs)


def in_each_role(program, variants, flags=()):
    """Returns the verdicts on each chain as that of a client, of a peer, and of a dialed server."""
    incoming = on_ports(PROGRAMS[program], variants, flags)
    outgoing = when_dialing(PROGRAMS[program], {description: ("127.0.0.1", variant) for description, variant in variants.items()}, flags)
    return {description: [*incoming[description], outgoing[description]] for description in variants}


@each_program
def test_chains(program):
    compare(program, "chains (client | peer | server)", in_each_role(program, generate(chains)))


@each_program
def test_allowed_names(program):
    for section, (flags, table) in {"allowed common names": names.allowed_common_names(), "allowed host names": names.allowed_host_names()}.items():
        variants = {description: chain({}, fields) for description, fields in table.items()}
        compare(program, f"{section} (client | peer | server)", in_each_role(program, variants, flags))


@each_program
def test_addresses_of_peers(program):
    variants = {description: (source, chain({}, fields)) for description, (source, fields) in names.leaves(names.PEERS).items()}
    with Member(PROGRAMS[program], trusting(variant for _, variant in variants.values())) as member:
        verdicts = {description: [Dialer(variant).https(member.peer_port, source=source)] for description, (source, variant) in variants.items()}
    compare(program, "addresses of peers", verdicts)


@each_program
def test_hosts_of_servers(program):
    variants = {description: (host, chain({}, fields)) for description, (host, fields) in names.leaves(names.SERVERS).items()}
    compare(program, "hosts of servers", {description: [verdict] for description, verdict in when_dialing(PROGRAMS[program], variants).items()})


@each_program
def test_files(program):
    variants = generate(files)
    with ThreadPoolExecutor(2) as pool:
        verdicts = dict(zip(variants, pool.map(functools.partial(with_files, PROGRAMS[program]), variants.values())))
    compare(program, "files", verdicts)


def test_rejections_send_an_alert_and_log_the_address():
    """etcd sends several different alerts, and none for a revoked certificate."""
    def logged_addresses():
        return {record.get("remote-addr") for record in log_records(member.log) if record["msg"].startswith("rejected connection")}

    allowed = {"names": alternative_names("IP:127.0.0.1", "DNS:allowed.test")}
    variants = {
        "an unknown authority": Chain(chain({}, allowed).presented, []), "an expired certificate": chain({}, allowed | chains.EXPIRED),
        "another purpose": chain({}, allowed | {"purposes": extended_key_usage("serverAuth")}),
        "a revoked certificate": chain({}, allowed | {"serial": chains.REVOKED}), "a name that is not allowed": chain({}, {"subject": common_name("bob")})}
    flags = ["--client-cert-allowed-hostname=allowed.test", "--peer-cert-allowed-cn=alice"]
    with Member(SERVER, trusting(variants.values()), flags) as member:
        services = {"gRPC": (member.client_port, "h2"), "HTTPS": (member.client_port, "http/1.1"), "peer": (member.peer_port, "http/1.1")}
        results = {f"{description}, {service}, {version.name}": Dialer(variant).alert(port, protocol, version)
                   for description, variant in variants.items() for service, (port, protocol) in services.items() for version in (TLS12, TLS13)}
        other = [f"{case}: {alert}" for case, (_, alert) in results.items() if not alert.endswith("ALERT_BAD_CERTIFICATE")]
        check("each rejection sends the alert bad certificate", not other, "\n".join(other))
        wait_until(lambda: logged_addresses() >= {address for address, _ in results.values()}, seconds=5)
        missing = [case for case, (address, _) in results.items() if address not in logged_addresses()]
        check("each rejection is logged with the remote address", not missing, "\n".join(missing))
