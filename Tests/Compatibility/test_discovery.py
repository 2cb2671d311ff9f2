"""Starts members that find each other through the SRV records of a name server (dnsmasq)."""
import contextlib
import os
import select
import socket
import socketserver
import subprocess
import threading

import pytest

from support.certificates import Authority
from support.checks import check
from support.discovery import DOMAIN, DiscoveredMember, names, start_together
from support.names import name_server, system_file, without_ipv6
from support.servers import ETCD, SERVER, Server, free_port, run


def test_srv_records():
    ports = {f"m{number}": free_port() for number in (1, 2, 3)}
    alone = free_port()
    records = [f"--srv-host=_etcd-server-blue._tcp.{DOMAIN},{name}.{DOMAIN},{port},1,1" for name, port in ports.items()]
    records += [f"--srv-host=_etcd-server._tcp.{DOMAIN},m1.{DOMAIN},{alone},1,1", f"--address=/{DOMAIN}/127.0.0.1",
                f"--srv-host=_etcd-server._tcp.others.test,m1.{DOMAIN},1,1,1"]
    with name_server(records, search="refused.example test"), contextlib.ExitStack() as stack:
        def member(name, port, *flags, binary=SERVER):
            return stack.enter_context(contextlib.closing(DiscoveredMember(
                name, f"http://{name}.{DOMAIN}:{port}", ["--discovery-srv", *flags], binary, f"http://127.0.0.1:{port}")))

        for domain in (DOMAIN, DOMAIN.removesuffix(".test")):  # the short name needs the second search domain
            one = member("m1", alone, domain).start()
            check(f"{domain}: a record with only this member leads to a cluster of one", names(one) == ["m1"], names(one))
            one.stop()
        for binary in (ETCD, SERVER):
            code, log = member("m1", free_port(), "others.test", binary=binary).failed_start()
            check(f"{os.path.basename(binary)} does not start if the records lack it", code == 1 and "cannot find local etcd member" in log, log)
            code, log = member("m1", free_port(), "nowhere.test", binary=binary).failed_start()
            check(f"{os.path.basename(binary)} does not start without records", code == 1 and "error querying DNS SRV records for _etcd-server" in log, log)
        blue = [member(name, port, DOMAIN, "--discovery-srv-name", "blue") for name, port in ports.items()]
        found = start_together(blue)
        check("three members find each other by SRV records", found == [["m1", "m2", "m3"]] * 3, found)
        for server in blue:
            server.stop()


def single_member():
    """Returns a member that uses SRV records, and these records."""
    port = free_port()
    member = DiscoveredMember("m1", f"http://m1.{DOMAIN}:{port}", ["--discovery-srv", DOMAIN], listen=f"http://127.0.0.1:{port}")
    return member, [f"--srv-host=_etcd-server._tcp.{DOMAIN},m1.{DOMAIN},{port},1,1", f"--host-record=m1.{DOMAIN},127.0.0.1", f"--local=/{DOMAIN}/"]


def test_long_dns_responses_need_no_tcp():
    """A network policy often permits only UDP. The 41 addresses of the member need 700 bytes."""
    member, records = single_member()
    records += [f"--host-record=m1.{DOMAIN},127.0.5.{number}" for number in range(1, 41)]
    rules = "table inet dns { chain input { type filter hook input priority 0; tcp dport 53 reject with tcp reset; }; }"
    with name_server(records), contextlib.closing(member), contextlib.ExitStack() as stack:
        subprocess.run(["nft", "-f", "-"], input=rules, text=True, check=True)
        stack.callback(subprocess.run, ["nft", "delete table inet dns"], check=True)
        assert names(member.start()) == ["m1"]


@pytest.mark.parametrize("settings, record_count", [("netedns0=1", 1), ("gctrace=0,netedns0=0", 0)])
def test_godebug_disables_edns(settings, record_count):
    """Some name servers drop queries with the additional record of EDNS(0)."""
    member, _ = single_member()
    member.command = ["env", f"GODEBUG={settings}", *member.command]
    with system_file("/etc/resolv.conf", "nameserver 127.0.0.1\n"), contextlib.closing(member), socket.socket(type=socket.SOCK_DGRAM) as listener:
        listener.bind(("127.0.0.1", 53))
        listener.settimeout(20)
        member.launch()
        assert int.from_bytes(listener.recv(512)[10:12], "big") == record_count


# The code in the header, and the additional records (RFC 6891, sections 6.1.3 and 7).
FORMERR, BADVERS, SERVFAIL, NXDOMAIN, NOTAUTH = (1, []), (0, [bytes.fromhex("00 0029 04d0 01000000 0000")]), (2, []), (3, []), (9, [])


@contextlib.contextmanager
def failing_name_server(choose_error):
    """Responds on 127.0.0.9 to each query with the error that a function returns for it. For None, forwards the query to 127.0.0.1."""
    class Handler(socketserver.BaseRequestHandler):
        def handle(self):
            query, listener = self.request
            if (error := choose_error(query)) is None:
                with socket.socket(type=socket.SOCK_DGRAM) as upstream:
                    upstream.settimeout(10)
                    upstream.sendto(query, ("127.0.0.1", 53))
                    listener.sendto(upstream.recv(4096), self.client_address)
                return
            code, additional = error
            header = query[:2] + bytes([0x81, 0x80 | code, 0, 1, 0, 0, 0, 0, 0, len(additional)])
            listener.sendto(header + query[12:query.index(0, 12) + 5] + b"".join(additional), self.client_address)

    with socketserver.ThreadingUDPServer(("127.0.0.9", 53), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield
        finally:
            server.shutdown()


@pytest.mark.parametrize("rejection, options, sources", [
    (FORMERR, "", "files dns"), (FORMERR, "options edns0\n", "files dns"), (FORMERR, "", "dns files"), (BADVERS, "", "files dns"),
    (FORMERR, "options rotate\n", "dns files"), (FORMERR, "nameserver 127.0.0.9\nsearch broken\noptions ndots:5\n", "files dns")])
def test_a_name_server_can_reject_edns(rejection, options, sources):
    member, records = single_member()
    records += ["--local=/#/", "--server=/broken/#"]  # responds for all names, but refuses the search domain
    with name_server(records), failing_name_server(lambda query: rejection if query[11] and b"broken" not in query else SERVFAIL), \
            system_file("/etc/resolv.conf", "nameserver 127.0.0.9\nnameserver 127.0.0.1\n" + options), \
            system_file("/etc/nsswitch.conf", f"hosts: {sources}\n"), contextlib.closing(member):
        assert names(member.start()) == ["m1"]


def test_the_only_name_server_can_reject_edns():
    """Releases of etcd that were built with Go 1.18 or older send no EDNS(0)."""
    member, records = single_member()
    with name_server(records), failing_name_server(lambda query: BADVERS if query[11] else None), \
            system_file("/etc/resolv.conf", "nameserver 127.0.0.9\n"), contextlib.closing(member):
        assert names(member.start()) == ["m1"]


# The response of the first name server to a query, and resolv.conf. Nothing responds over TCP at 127.0.0.8.
BOTH_SERVERS = "nameserver 127.0.0.9\nnameserver 127.0.0.1\n"
RESOLVERS = {
    "only the search domain rejects EDNS(0)": (lambda query: NXDOMAIN if b"cluster" not in query else FORMERR if query[11] else None, BOTH_SERVERS),
    "FORMERR for all queries": (lambda _: FORMERR, BOTH_SERVERS),
    "NOTAUTH": (lambda _: NOTAUTH, BOTH_SERVERS),
    "CRLF and indentation": (lambda _: None, "  nameserver 127.0.0.9\r\nnameserver 127.0.0.8\n"),
    "a silent server with TCP": (lambda _: None, "nameserver 127.0.0.8\nnameserver 127.0.0.1\noptions use-vc timeout:1\n")}


@pytest.mark.parametrize("case", RESOLVERS)
def test_name_servers_that_etcd_tolerates(case):
    """GODEBUG selects the resolver of etcd's releases also in a build with the C library."""
    respond, text = RESOLVERS[case]
    with name_server([f"--host-record=m1.{DOMAIN},127.0.0.7", "--local=/#/"]), failing_name_server(respond), \
            system_file("/etc/resolv.conf", f"search {DOMAIN}\n{text}"), socket.create_server(("127.0.0.8", 53)):
        for binary in (ETCD, SERVER):
            with socket.create_server(("127.0.0.7", 0)) as peer:
                url = f"http://127.0.0.1:{free_port()}"
                member = DiscoveredMember("m0", url, ["--initial-cluster", f"m0={url},m1=http://m1:{peer.getsockname()[1]}", "--election-timeout=3000"], binary)
                member.command[:0] = ["env", "GODEBUG=netdns=go"]
                with contextlib.closing(member):
                    member.launch()
                    check(f"{case}: {os.path.basename(binary)} finds its peer", select.select([peer], [], [], 20)[0], member.log_tail())


@pytest.mark.parametrize("resolver", ["nameserver 127.0.0.9\n", "nameserver 127.0.0.9\nnameserver 127.0.0.8\noptions timeout:1 attempts:1\n"])
def test_a_module_of_the_c_library_can_know_a_name(resolver, tmp_path):
    """Distributions build etcd with the C library. The first server fails, and the second is silent."""
    source = os.path.join(os.path.dirname(__file__), "support", "name_module.c")
    subprocess.run(["clang", "-shared", "-fPIC", "-o", tmp_path / "libnss_sample.so.2", source], check=True)
    queries, url = [], f"http://127.0.0.1:{free_port()}"
    with failing_name_server(lambda query: queries.append(query) or NOTAUTH), system_file("/etc/resolv.conf", resolver), \
            system_file("/etc/nsswitch.conf", "hosts: files dns sample\n"), socket.create_server(("127.0.0.7", 0)) as peer, \
            socket.socket(type=socket.SOCK_DGRAM) as silent:
        silent.bind(("127.0.0.8", 53))
        member = DiscoveredMember("m0", url, ["--initial-cluster", f"m0={url},m1=http://m1.local:{peer.getsockname()[1]}"])
        member.command[:0] = ["env", f"LD_LIBRARY_PATH={tmp_path}"]
        with contextlib.closing(member):
            member.launch()
            check("a member finds its peer", select.select([peer], [], [], 20)[0], member.log_tail())
    check("the C library sends no queries, which would lack EDNS(0)", queries and all(query[11] for query in queries), queries)


def test_a_missing_name_causes_no_other_queries():
    """The check of a peer's certificate can have dozens of missing names, and must end within its handshake. Other zones can be silent."""
    queries, (member, _) = [], single_member()
    with failing_name_server(lambda query: queries.append(query) or NXDOMAIN), system_file("/etc/resolv.conf", "nameserver 127.0.0.9\nsearch a b\n"), \
            contextlib.closing(member):
        assert member.failed_start()[0] == 1
    assert queries and all(query[11] and b"\x07cluster\x04test" in query for query in queries)
    assert len(queries) == len({query[12:] for query in queries})


def test_each_name_of_a_peer_is_looked_up_with_edns(tmp_path):
    """One thread looks up all names of a certificate."""
    authority, queries, port = Authority(str(tmp_path)), [], free_port()
    certificate, key = authority.issue("peer", hosts=", ".join(f"DNS:m{number}.{DOMAIN}" for number in range(4)))
    flags = [f"--listen-peer-urls=https://127.0.0.1:{port}", f"--peer-cert-file={certificate}", f"--peer-key-file={key}",
             f"--peer-trusted-ca-file={authority.certificate}", "--peer-client-cert-auth"]
    with failing_name_server(lambda query: queries.append(query) or NXDOMAIN), system_file("/etc/resolv.conf", "nameserver 127.0.0.9\n"), Server(flags=flags):
        assert run("curl", "-k", "--cert", certificate, "--key", key, f"https://127.0.0.1:{port}/version")[0] != 0
    assert any(b"\x02m3" in query for query in queries) and all(query[11] for query in queries)


def test_no_queries_without_dns_among_the_sources():
    queries = []
    with failing_name_server(lambda query: queries.append(query) or NXDOMAIN), system_file("/etc/resolv.conf", "nameserver 127.0.0.9\n"), \
            system_file("/etc/nsswitch.conf", "hosts: files\n"):
        _, _, log = run(SERVER, "gateway", "start", f"--listen-addr=missing.{DOMAIN}:{free_port()}")
    assert "failed to resolve" in log and not queries, (log, queries)


def test_a_start_repeats_a_query_over_tcp_that_has_no_response():
    member, records = single_member()
    with system_file("/etc/resolv.conf", "nameserver 127.0.0.1\noptions use-vc\n"), contextlib.closing(member):
        with socket.create_server(("127.0.0.1", 53)) as listener:
            listener.settimeout(20)
            member.launch()
            silent, _ = listener.accept()
        with silent, name_server(records):
            assert names(member.wait()) == ["m1"]


def test_wildcard_peer_without_ipv6():
    """Go dials 0.0.0.0 if it cannot connect to [::]."""
    url = f"http://127.0.0.1:{free_port()}"
    with without_ipv6(), socket.create_server(("127.0.0.1", 0)) as peer, contextlib.ExitStack() as stack:
        member = DiscoveredMember("m1", url, ["--initial-cluster", f"m1={url},m2=http://[::]:{peer.getsockname()[1]}"])
        stack.enter_context(contextlib.closing(member)).launch()
        peer.settimeout(20)
        peer.accept()[0].close()
