"""Starts members that find each other through the SRV records of a name server (dnsmasq) or the keys of a real etcd."""
import contextlib
import os
import select
import shutil
import signal
import socket
import socketserver
import subprocess
import tempfile
import threading
import time

import pytest

from support.certificates import Authority, credentials
from support.checks import check
from support.http2 import SETTINGS, frame
from support.names import name_server, system_file, without_ipv6, without_system_authorities
from support.servers import ETCD, RELEASES, SERVER, Client, Server, etcd_program, free_port, is_since, run, wait_until

DOMAIN = "cluster.test"


class DiscoveredMember(Server):
    """A member that finds the others by discovery instead of --initial-cluster."""

    def __init__(self, name, peer_url, flags, binary=SERVER, listen=None):
        super().__init__(binary=binary)
        self.name = name
        self.command = [
            binary, "--name", name, "--data-dir", self.data, "--listen-client-urls", "http://" + self.endpoint,
            "--advertise-client-urls", "http://" + self.endpoint, "--listen-peer-urls", listen or peer_url,
            "--initial-advertise-peer-urls", peer_url, *flags]

    def failed_start(self, seconds=20):
        """Starts a member that must fail. Returns (exit code, end of its log)."""
        self.launch()
        self.process.wait(seconds)
        return self.process.returncode, self.log_tail()


def names(server):
    with server.client() as client:
        return sorted(member.get("name", b"").decode() for member in client.call("Cluster/MemberList")["members"])


def start_together(servers):
    """Starts members that wait for each other. Returns the member lists of all of them."""
    for server in servers:
        server.launch()
    for server in servers:
        server.wait()
    expected = sorted(server.name for server in servers)
    wait_until(lambda: all(names(server) == expected for server in servers), 20, 0.1)
    return [names(server) for server in servers]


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


def test_discovery_service():
    with contextlib.ExitStack() as stack:
        registry = stack.enter_context(Server(binary=ETCD))
        keys = stack.enter_context(Client(registry.endpoint))

        def member(name, token, *flags):
            return stack.enter_context(contextlib.closing(DiscoveredMember(
                name, f"http://127.0.0.1:{free_port()}",
                ["--discovery-endpoints", f"127.0.0.1:1,unix-host-without-port,http://{registry.endpoint}", "--discovery-token", token,
                 "--discovery-dial-timeout", "300ms", "--discovery-request-timeout", "2s", *flags])))

        def size(token, value):
            keys.call("KV/Put", key=f"/_etcd/registry/{token}/_config/size".encode(), value=value)

        code, log = member("m1", "none").failed_start()
        check("discovery fails without a cluster size", code == 1 and "discovery: size key not found" in log, log)
        size("bad", b"x")
        code, log = member("m1", "bad").failed_start()
        check("the cluster size must be a number", code == 1 and "discovery: size key is bad" in log, log)

        size("one", b"1")
        rivals = [member(name, "one") for name in ("m1", "m2")]
        for rival in rivals:
            rival.launch()
        wait_until(lambda: not all(rival.alive() for rival in rivals))
        winner, loser = sorted(rivals, key=lambda rival: not rival.alive())
        check("one of two members is rejected if the cluster size is one", not loser.alive() and "discovery: cluster is full" in loser.log_tail(), loser.log_tail())
        check("the other member forms the cluster", names(winner.wait()) == [winner.name], names(winner))
        winner.stop()
        winner.start()
        check("the member ignores discovery after a restart", names(winner) == [winner.name] and "discovery token is ignored" in winner.log_tail(20000))
        winner.stop()

        size("three", b"3")
        three = [member(f"m{number}", "three") for number in (1, 2, 3)]
        found = start_together(three)
        check("three members find each other by the keys of another etcd", found == [["m1", "m2", "m3"]] * 3, found)
        three[0].kill()
        shutil.rmtree(three[0].data)
        code, log = three[0].failed_start()
        check("a member that has lost its data is rejected", code == 1 and "has already been bootstrapped" in log, log)
        code, log = member("m4", "three").failed_start()
        check("a fourth member is rejected", code == 1 and "discovery: cluster is full" in log, log)
        waiting = member("m5", "five")
        size("five", b"5")
        waiting.launch()
        assert wait_until(lambda: keys.call("KV/Range", key=b"/_etcd/registry/five/members/", range_end=b"/_etcd/registry/five/members0").get("kvs")), waiting.log_tail()
        waiting.process.terminate()
        code = waiting.process.wait(5)
        check("a member that waits for others exits with 0 after SIGTERM", code == 0, f"exit code {code}: {waiting.log_tail()}")
        for server in three:
            server.stop()

        port = registry.endpoint.split(":")[1]
        for number, (token, flags) in enumerate([("{}", ["--discovery-user=u", "--discovery-password=p"]), ("./x/../{}", []),
                                                 ("{}", [f"--discovery-endpoints=:{port}"]), ("{}", [f"--discovery-endpoints=HTTP://{registry.endpoint}/x"]),
                                                 ("{}", [f"--discovery-endpoints=http://user:p@ss@{registry.endpoint}/a@b"]),
                                                 ("{}", [f"--discovery-endpoints=http://{registry.endpoint}?x"])]):
            size(f"odd{number}", b"1")
            odd = member("m7", token.format(f"odd{number}"), *flags).start()
            check(f"discovery accepts the token {token} with {[flag.split('=')[0] for flag in flags]}", names(odd) == ["m7"], names(odd))
            odd.stop()

        size("secret", b"2")
        for method, fields in (("UserAdd", {"name": b"root", "password": b"pw"}), ("RoleAdd", {"name": b"root"}), ("UserGrantRole", {"user": b"root", "role": b"root"}), ("AuthEnable", {})):
            keys.call(f"Auth/{method}", **fields)
        known = [member(name, "secret", "--discovery-user", "root", "--discovery-password", "pw", "--log-level=debug") for name in ("m6", "m7")]
        known[0].launch()
        assert has_logged(known[0], "waiting for peers from discovery service"), known[0].log_tail()
        known[1].start()
        check("discovery can use a user and password", names(known[1]) == ["m6", "m7"], names(known[1]))
        for server in known:
            server.stop()


def test_a_silent_connection_to_the_discovery_service_is_replaced():
    with contextlib.ExitStack() as stack:
        registry = stack.enter_context(contextlib.closing(Server(binary=ETCD)))
        member = stack.enter_context(contextlib.closing(DiscoveredMember(
            "m1", f"http://127.0.0.1:{free_port()}",
            ["--discovery-endpoints", registry.endpoint, "--discovery-token", "t", "--discovery-dial-timeout", "1s", "--discovery-request-timeout", "1s"])))
        with registry.start().client() as client:
            client.call("KV/Put", key=b"/_etcd/registry/t/_config/size", value=b"1")
        registry.stop()
        with socket.create_server(("127.0.0.1", int(registry.endpoint.split(":")[1]))) as listener:
            listener.settimeout(30)
            member.launch()
            stack.enter_context(listener.accept()[0]).sendall(frame(SETTINGS, 0, 0, b""))
        registry.start()
        check("the member finds its cluster", wait_until(lambda: "found all needed peers" in member.log_tail(20000), 40), member.log_tail())


PREFIX = b"/_etcd/registry/t/"


@contextlib.contextmanager
def waiting_member(*flags):
    """Yields a registry, its client, and a member that waits for a second one."""
    with Server(binary=ETCD) as registry, registry.client() as keys, contextlib.closing(DiscoveredMember(
            "m1", f"http://127.0.0.1:{free_port()}",
            ["--discovery-endpoints", registry.endpoint, "--discovery-token", "t", "--log-level=debug", *flags])) as member:
        keys.call("KV/Put", key=PREFIX + b"_config/size", value=b"2")
        member.launch()
        assert has_logged(member, "waiting for peers from discovery service"), member.log_tail()
        yield registry, keys, member


def has_logged(member, text):
    return wait_until(lambda: text in member.log_tail(100_000), 60)


def register(keys, name):
    return keys.call("KV/Put", key=PREFIX + b"members/" + name, value=name + b"=http://127.0.0.1:1")["header"]["revision"]


@contextlib.contextmanager
def paused(server):
    server.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        server.process.send_signal(signal.SIGCONT)


@pytest.mark.parametrize("restarts_registry", [False, True])
def test_a_waiting_member_notices_a_deleted_registration(restarts_registry):
    """The deleted member may be running. Otherwise, two clusters could have a quorum."""
    with waiting_member() as (registry, keys, member):
        with paused(member):
            if restarts_registry:
                registry.kill()
                registry.start()
                assert wait_until(lambda: keys.unary("/etcdserverpb.Maintenance/Status")[0] == 0)
            register(keys, b"deleted")
            keys.call("KV/DeleteRange", key=PREFIX + b"members/deleted")
            register(keys, b"replacement")
        assert has_logged(member, ",deleted=http"), member.log_tail()


def test_a_waiting_member_survives_a_compaction_of_the_registry():
    with waiting_member() as (registry, keys, member):
        with paused(member):
            registry.kill()
            registry.start()
            assert wait_until(lambda: keys.unary("/etcdserverpb.Maintenance/Status")[0] == 0)
            register(keys, b"second")
            keys.call("KV/Compact", revision=register(keys, b"third"))
        assert has_logged(member, ",second=http"), member.log_tail()


def test_a_waiting_member_notices_a_silent_registry():
    with waiting_member("--discovery-request-timeout=1s") as (registry, keys, member):
        with paused(registry):
            assert has_logged(member, "retry connecting to discovery service"), member.log_tail()
        register(keys, b"second")
        assert has_logged(member, ",second=http"), member.log_tail()


def test_discovery_with_tls():
    """Finds members by SRV records for TLS, and by the keys of a real etcd that requires certificates."""
    with tempfile.TemporaryDirectory(prefix="martlet-tls-") as folder, contextlib.ExitStack() as stack:
        authority, other = Authority(folder), Authority(folder, "other")
        certificate, key = authority.issue("member", hosts=f"IP:127.0.0.1, DNS:localhost, DNS:*.{DOMAIN}")
        peers = ["--peer-cert-file", certificate, "--peer-key-file", key, "--peer-trusted-ca-file", authority.certificate]
        ports = {f"m{number}": free_port() for number in (1, 2, 3)}
        records = [f"--srv-host=_etcd-server-ssl._tcp.{DOMAIN},{name}.{DOMAIN},{port},1,1" for name, port in ports.items()]
        with name_server([*records, f"--address=/{DOMAIN}/127.0.0.1"]):
            members = [stack.enter_context(contextlib.closing(DiscoveredMember(
                name, f"https://{name}.{DOMAIN}:{port}", ["--discovery-srv", DOMAIN, *peers], listen=f"https://127.0.0.1:{port}")))
                       for name, port in ports.items()]
            found = start_together(members)
            check("three members with TLS find each other by SRV records", found == [["m1", "m2", "m3"]] * 3, found)
            for server in members:
                server.stop()

        registry = stack.enter_context(Server(
            ETCD, ["--cert-file", certificate, "--key-file", key, "--trusted-ca-file", authority.certificate, "--client-cert-auth"],
            credentials=credentials(authority.certificate, certificate, key)))
        with registry.client() as client:
            client.call("KV/Put", key=b"/_etcd/registry/tok/_config/size", value=b"1")

        def member(name, *flags):
            return stack.enter_context(contextlib.closing(DiscoveredMember(
                name, f"http://127.0.0.1:{free_port()}", ["--discovery-endpoints", f"https://{registry.endpoint}", "--discovery-token", "tok",
                                                          "--discovery-request-timeout", "2s", "--discovery-cert", certificate, "--discovery-key", key, *flags])))

        rejected = member("m1", "--discovery-cacert", other.certificate)
        rejected.launch()
        check("discovery rejects a server of another authority", wait_until(lambda: "retry connecting to discovery service" in rejected.log_tail(20000)),
              rejected.log_tail())
        rejected.stop()
        with without_system_authorities():
            known = member("m2", "--discovery-cacert", authority.certificate).start()
        check("discovery uses certificates, and needs none of the system", names(known) == ["m2"], names(known))
        known.stop()
        with registry.client() as client:
            client.call("KV/DeleteRange", key=b"/_etcd/registry/tok/members/", range_end=b"/_etcd/registry/tok/members0")
        careless = member("m3", "--discovery-cacert", other.certificate, "--discovery-insecure-skip-tls-verify").start()
        check("--discovery-insecure-skip-tls-verify accepts any server", names(careless) == ["m3"], names(careless))
        careless.stop()
        with registry.client() as client:
            client.call("KV/DeleteRange", key=b"/_etcd/registry/tok/members/", range_end=b"/_etcd/registry/tok/members0")
            client.call("Auth/RoleAdd", name=b"root")
            for user in (b"root", b"member"):
                client.call("Auth/UserAdd", name=user, password=b"pw")
                client.call("Auth/UserGrantRole", user=user, role=b"root")
            client.call("Auth/AuthEnable")
        named = member("m5", "--discovery-cacert", authority.certificate, "--discovery-user", "root").start()
        check("without a password, the certificate names the user", names(named) == ["m5"], names(named))
        named.stop()

        public = stack.enter_context(Server(ETCD, ["--cert-file", certificate, "--key-file", key], credentials=credentials(authority.certificate)))
        with public.client() as client:
            client.call("KV/Put", key=b"/_etcd/registry/tok/_config/size", value=b"1")
        bare = stack.enter_context(contextlib.closing(DiscoveredMember(
            "m4", f"http://127.0.0.1:{free_port()}",
            ["--discovery-endpoints", public.endpoint, "--discovery-token", "tok", "--discovery-insecure-skip-tls-verify"]))).start()
        check("this flag alone selects TLS for an endpoint without a scheme", names(bare) == ["m4"], names(bare))


TLS_12 = ["--tls-max-version=TLS1.2"]
# The service's listener and flags, the member's endpoint, and the keys of both.
SERVICES = {
    "TLS 1.2 with P-384": ("https://127.0.0.1:{port}", TLS_12, "https://localhost:{port}", "P-384", "ec"),
    "TLS 1.2 with ChaCha20": (
        "https://127.0.0.1:{port}", [*TLS_12, "--cipher-suites=TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256"], "127.0.0.1:{port}", "ec", "ec"),
    "a member's key of RSA-1024": ("https://127.0.0.1:{port}", [], "https://127.0.0.1:{port}", "ec", "rsa:1024"),
    "a Unix socket": ("unix://localhost:1", [], "unix://{folder}/localhost:1", None, None),
    "a Unix socket with TLS": ("unixs://localhost:1", [], "unixs:{folder}/localhost:1", "ec", "ec"),
}


@pytest.mark.parametrize("service", SERVICES)
def test_connections_to_the_discovery_service(service, tmp_path):
    """The gRPC core's own client supports none of these services. Each release of etcd with this discovery confirms that it does."""
    listener, service_flags, endpoint, service_key, member_key = SERVICES[service]
    member_flags, port, local = [], free_port(), f"127.0.0.1:{free_port()}"
    if service_key:
        authority = Authority(str(tmp_path))
        certificate, key = authority.issue("service", algorithm=service_key)
        service_flags = [*service_flags, "--cert-file", certificate, "--key-file", key, "--trusted-ca-file", authority.certificate]
        certificate, key = authority.issue("member", algorithm=member_key)
        member_flags = ["--discovery-cert", certificate, "--discovery-key", key, "--discovery-cacert", authority.certificate]
    registry = Server(flags=[*service_flags, "--listen-client-urls", f"http://{local},{listener.format(port=port)}"])
    registry.endpoint = local
    with registry, registry.client() as client:
        for token, binary in enumerate([*(etcd_program(release) for release in RELEASES if is_since(release, "3.6")), SERVER]):
            client.call("KV/Put", key=f"/_etcd/registry/{token}/_config/size".encode(), value=b"1")
            flags = ["--discovery-endpoints", endpoint.format(port=port, folder=registry.folder), "--discovery-token", str(token), *member_flags]
            with contextlib.closing(DiscoveredMember("m1", f"http://127.0.0.1:{free_port()}", flags, binary)) as member:
                check(f"{binary} finds its cluster", names(member.start()) == ["m1"], member.log_tail())


@pytest.mark.parametrize("prefix, flags", [("HTTPS://", []), (" https://", []), ("htps://mistyped:1,https://", ["--discovery-insecure-transport=false"])])
def test_discovery_sends_no_password_in_plain_text(prefix, flags):
    with socket.create_server(("127.0.0.1", 0)) as registry, contextlib.closing(DiscoveredMember("m1", f"http://127.0.0.1:{free_port()}", [
            "--discovery-endpoints", f"{prefix}127.0.0.1:{registry.getsockname()[1]}", "--discovery-token", "tok",
            "--discovery-user", "root", "--discovery-password", "secret", *flags])) as member:
        member.launch()
        registry.settimeout(30)
        with registry.accept()[0] as connection:
            connection.settimeout(30)
            assert connection.recv(1) == b"\x16", "the first record is a TLS handshake"


def test_discovery_dials_an_abstract_socket():
    name = f"martlet-{os.getpid()}"
    with socket.create_server("\0" + name, family=socket.AF_UNIX) as registry, contextlib.closing(DiscoveredMember(
            "m1", f"http://127.0.0.1:{free_port()}", ["--discovery-endpoints", f"unix:@{name}", "--discovery-token", "tok"])) as member:
        member.launch()
        registry.settimeout(30)
        with registry.accept()[0] as connection:
            connection.settimeout(30)
            assert connection.recv(3) == b"PRI"
