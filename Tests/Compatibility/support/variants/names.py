"""Variants of the names in certificates, and the name service in which members look them up."""
import contextlib
import socket
import subprocess

from support.servers import wait_until
from support.variants.der import BMP
from support.variants.x509 import alternative_names, attribute, common_name, name

HOSTS = """127.0.0.1 localhost
127.0.0.2 first.hosts.test alias.alias.test
127.0.0.2 line.line.test
127.0.0.3 a.etcd
127.0.0.4 Mixed.Case.test
"""
# Options of dnsmasq. Names in `reverse.test` and `second.test` have no address, and 127.0.0.6 has no name.
RECORDS = [
    "--local=/#/", "--address=/dial.test/127.0.0.1", "--address=/b.etcd/127.0.0.1", "--address=/forward.test/127.0.0.6",
    "--ptr-record=5.0.0.127.in-addr.arpa,m.reverse.test", "--ptr-record=5.0.0.127.in-addr.arpa,m.second.test",
    "--ptr-record=7.0.0.127.in-addr.arpa,m.deep.reverse.test", "--host-record=two.test,127.0.0.8", "--host-record=two.test,127.0.0.9",
    "--cname=canonical.test,two.test"]

# Alternative names of a peer, by the address from which it connects.
PEERS = {
    "127.0.0.1": ["IP:127.0.0.1", "IP:127.0.0.9", "IP:127.0.0.9 IP:127.0.0.1", "IP:::ffff:127.0.0.1", "IP:::1", "IP:0.0.0.0", "DNS:localhost", "DNS:LOCALHOST",
                  "DNS:127.0.0.1", "DNS:unknown.test", "DNS:*", "DNS:", "DNS:localhost\0.test", "IP:127.0.0.9 DNS:localhost", "IP:127.0.0.1 DNS:unknown.test",
                  "IP:127.0.0.9 DNS:unknown.test", "DNS:unknown.test DNS:localhost", "email:m@a.test", "URI:https://127.0.0.9/"],
    "127.0.0.2": ["IP:127.0.0.1", "IP:127.0.0.2", "DNS:localhost", "DNS:first.hosts.test", "DNS:first.hosts.test.", "DNS:alias.alias.test",
                  "DNS:line.line.test", "DNS:*.hosts.test", "DNS:*.alias.test", "DNS:*.line.test", "DNS:*.HOSTS.test", "DNS:*.test", "DNS:f*.hosts.test",
                  "DNS:first.*.test", "DNS:*.first.hosts.test", "DNS:*.osts.test", "DNS:*.hosts.test.", "DNS:hosts.test"],
    "127.0.0.3": ["DNS:a.etcd", "DNS:*.etcd"],
    "127.0.0.4": ["DNS:mixed.case.test", "DNS:*.Case.test", "DNS:*.case.test"],
    "127.0.0.5": ["DNS:m.reverse.test", "DNS:m.second.test", "DNS:*.reverse.test", "DNS:*.second.test", "DNS:M.reverse.test", "DNS:m.reverse.test.",
                  "DNS:n.reverse.test"],
    "127.0.0.6": ["DNS:m.forward.test", "DNS:M.Forward.test", "DNS:m.forward.test.", "DNS:*.forward.test", "DNS:m.dial.test"],
    "127.0.0.7": ["DNS:*.reverse.test", "DNS:*.deep.reverse.test"],
    "127.0.0.8": ["DNS:two.test", "DNS:canonical.test"],
    "127.0.0.9": ["DNS:two.test", "DNS:canonical.test"]}

# Alternative names of a server, by the host in the URL that a member dials. All hosts resolve to 127.0.0.1.
SERVERS = {
    "127.0.0.1": ["IP:127.0.0.1", "IP:127.0.0.9", "IP:127.0.0.9 IP:127.0.0.1", "IP:::ffff:127.0.0.1", "DNS:127.0.0.1", "DNS:localhost", "DNS:*.0.0.1",
                  "URI:https://127.0.0.1/"],
    "[::ffff:127.0.0.1]": ["IP:127.0.0.1", "IP:::1"],
    "localhost": ["DNS:localhost", "IP:127.0.0.1", "DNS:*", "DNS:*.localhost"],
    "m.dial.test": ["DNS:m.dial.test", "DNS:M.DIAL.test", "DNS:m.dial.test.", "DNS:n.dial.test DNS:m.dial.test", "DNS:dial.test", "DNS:.dial.test",
                    "DNS:*.dial.test", "DNS:*.DIAL.test", "DNS:*.dial.test.", "DNS:*.test", "DNS:*.*.test", "DNS:m.*.test", "DNS:m*.dial.test",
                    "DNS:*m.dial.test", "DNS:*.m.dial.test", "DNS:m.dial.test\0.a.test", "email:m.dial.test"],
    "m.dial.test.": ["DNS:m.dial.test", "DNS:m.dial.test.", "DNS:*.dial.test", "DNS:n.dial.test"],
    "M.Dial.TEST": ["DNS:m.dial.test", "DNS:*.dial.test"],
    "m.n.dial.test": ["DNS:*.dial.test", "DNS:*.n.dial.test"],
    "m_1.dial.test": ["DNS:m_1.dial.test", "DNS:*.dial.test"],
    "xn--9ca.dial.test": ["DNS:xn--9ca.dial.test", "DNS:*.dial.test"],
    "b.etcd": ["DNS:b.etcd", "DNS:*.etcd"]}


def leaves(table):
    """Returns (host, fields of a leaf) by description, for PEERS or SERVERS."""
    found = {f"{host} with {names!a}": (host, {"names": alternative_names(*names.split())}) for host, rows in table.items() for names in rows}
    for host in list(table)[:3]:
        found[f"{host} only in the common name"] = host, {"subject": common_name(host), "names": b""}
        found[f"{host} in the common name, with another DNS name"] = host, {"subject": common_name(host), "names": alternative_names("DNS:unknown.test")}
    return found


def allowed_common_names():
    """Returns flags, and the fields of leaves by description."""
    subjects = {
        **{ascii(text): common_name(text) for text in ("alice", "bob", "Alice", " alice ", "alic", "alice\0bob", "alice,bob", "", "\u00e9", "e\u0301")},
        "alice in a BMPString": common_name("alice".encode("utf-16-be"), BMP), "alice as the organization": name(attribute("O", "alice")),
        **{f"{first} and {last}": name(attribute("CN", first), attribute("CN", last)) for first, last in (("alice", "123"), ("123", "alice"))}}
    table = {description: {"subject": subject} for description, subject in subjects.items()}
    table["alice as a DNS name"] = {"subject": common_name("123"), "names": alternative_names("IP:127.0.0.1", "DNS:alice")}
    return ["--peer-cert-allowed-cn=alice,bob,\u00e9"], table


def allowed_host_names():
    """Returns flags, and the fields of leaves by description."""
    allowed = "m.a.test,UPPER.b.test,dot.c.test.,*.d.test,a.etcd,10.0.0.1,[fd00::1]"
    rows = ["DNS:m.a.test", "DNS:M.A.TEST", "DNS:m.a.test.", "DNS:n.a.test", "DNS:a.test", "DNS:*.a.test", "DNS:*.test", "DNS:m*.a.test", "DNS:*.m.a.test",
            "DNS:upper.b.test", "DNS:dot.c.test", "DNS:dot.c.test.", "DNS:*.c.test", "DNS:*.d.test", "DNS:m.d.test", "DNS:*.etcd", "IP:10.0.0.1",
            "IP:::ffff:10.0.0.1", "DNS:10.0.0.1", "IP:10.0.0.2", "IP:fd00::1", "URI:https://m.a.test/", "email:m.a.test"]
    table = {row: {"names": alternative_names("IP:127.0.0.1", row)} for row in rows}
    table["m.a.test only in the common name"] = {"subject": common_name("m.a.test"), "names": b""}
    return [f"--client-cert-allowed-hostname={allowed}", f"--peer-cert-allowed-hostname={allowed}"], table


@contextlib.contextmanager
def name_service(folder):
    """Serves HOSTS and RECORDS in this mount and network namespace."""
    def is_listening():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", 53)) == 0

    with contextlib.ExitStack() as stack:
        for file, text in (("hosts", HOSTS), ("resolv.conf", "nameserver 127.0.0.1\n")):
            (folder / file).write_text(text)
            subprocess.run(["mount", "--bind", folder / file, f"/etc/{file}"], check=True)
            stack.callback(subprocess.run, ["umount", f"/etc/{file}"], check=True)
        process = stack.enter_context(subprocess.Popen(
            ["dnsmasq", "--no-daemon", "--no-resolv", "--no-hosts", "--conf-file=/dev/null", "--listen-address=127.0.0.1", "--bind-interfaces", *RECORDS],
            stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
        stack.callback(process.terminate)
        assert wait_until(is_listening), "dnsmasq has not started"
        yield
