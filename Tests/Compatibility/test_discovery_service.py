"""Starts members that find each other through the keys of a real etcd."""
import concurrent.futures
import contextlib
import os
import shutil
import signal
import socket
import tempfile
import threading

import grpc
import pytest

from support.certificates import Authority, credentials
from support.checks import check
from support.discovery import DOMAIN, DiscoveredMember, names, start_together
from support.http2 import SETTINGS, frame
from support.names import name_server, without_system_authorities
from support.servers import ETCD, RELEASES, SERVER, Client, Server, etcd_program, free_port, is_since, wait_until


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
def launched_member(keys, endpoint, flags):
    keys.call("KV/Put", key=PREFIX + b"_config/size", value=b"2")
    with contextlib.closing(DiscoveredMember(
            "m1", f"http://127.0.0.1:{free_port()}", ["--discovery-endpoints", endpoint, "--discovery-token", "t", "--log-level=debug", *flags])) as member:
        member.launch()
        assert has_logged(member, "waiting for peers from discovery service"), member.log_tail()
        yield member


@contextlib.contextmanager
def waiting_member(*flags):
    """Yields a registry, its client, and a member that waits for a second one."""
    with Server(binary=ETCD) as registry, registry.client() as keys, launched_member(keys, registry.endpoint, flags) as member:
        yield registry, keys, member


class Relay(grpc.GenericRpcHandler):
    """Forwards calls to a registry, and records their methods. It fails the first watches, and delays the others until `release` is set."""

    def __init__(self, channel, failure_count):
        self.channel, self.failure_count, self.methods, self.release = channel, failure_count, [], threading.Event()

    def service(self, handler_call_details):
        path = handler_call_details.method
        self.methods.append(path.split("/")[-1])

        def forward(requests, context):
            if path.endswith("/Watch"):
                if self.methods.count("Watch") <= self.failure_count:
                    context.abort(grpc.StatusCode.UNAVAILABLE, "the relay has failed")
                self.release.wait()
            try:
                yield from self.channel.stream_stream(path)(requests)
            except grpc.RpcError as error:
                context.abort(error.code(), error.details())
        return grpc.stream_stream_rpc_method_handler(forward)


@contextlib.contextmanager
def relayed_member(*flags, failure_count=0):
    """Yields a relay, a client of its registry, and a member that waits for a second one."""
    with Server(binary=ETCD) as registry, registry.client() as keys, grpc.insecure_channel(registry.endpoint) as channel:
        relay, endpoint = Relay(channel, failure_count), f"127.0.0.1:{free_port()}"
        server = grpc.server(concurrent.futures.ThreadPoolExecutor(32), [relay], options=[("grpc.http2.max_ping_strikes", 0)])
        server.add_insecure_port(endpoint)
        server.start()
        try:
            with launched_member(keys, endpoint, ["--discovery-request-timeout=1s", *flags]) as member:
                yield relay, keys, member
        finally:
            relay.release.set()
            server.stop(None)


def has_logged(member, text):
    return wait_until(lambda: text in member.log_tail(100_000), 60)


def assert_keeps_watching(member, periods):
    """Waits for this many periods of two seconds without events, after each of which the member logs a line."""
    def line_count():
        return member.log_tail(100_000).count("waiting for peers")
    expected = line_count() + periods
    assert wait_until(lambda: line_count() >= expected, 60), member.log_tail()
    assert "retry connecting" not in member.log_tail(100_000)


def register(keys, name):
    return keys.call("KV/Put", key=PREFIX + b"members/" + name, value=name + b"=http://127.0.0.1:1")["header"]["revision"]


def restart(registry, keys):
    registry.kill()
    registry.start()
    assert wait_until(lambda: keys.unary("/etcdserverpb.Maintenance/Status")[0] == 0)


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
                restart(registry, keys)
            register(keys, b"deleted")
            keys.call("KV/DeleteRange", key=PREFIX + b"members/deleted")
            register(keys, b"replacement")
        assert has_logged(member, ",deleted=http"), member.log_tail()


def test_a_compaction_of_other_keys_hides_no_registration():
    with waiting_member() as (registry, keys, member):
        with paused(member):
            restart(registry, keys)
            keys.call("KV/Compact", revision=[keys.call("KV/Put", key=b"other") for _ in range(3)][-1]["header"]["revision"])
            register(keys, b"deleted")
            keys.call("KV/DeleteRange", key=PREFIX + b"members/deleted")
            register(keys, b"replacement")
        assert has_logged(member, ",deleted=http"), member.log_tail()


@pytest.mark.parametrize("flags", [[], ["--discovery-user=unknown", "--discovery-password=pw"]], ids=["anonymous", "user"])
def test_a_watch_outlasts_the_credentials_of_its_member(flags):
    with waiting_member(*flags) as (_, keys, member):
        for method, fields in (("UserAdd", {"name": b"root", "password": b"pw"}), ("RoleAdd", {"name": b"root"}),
                               ("UserGrantRole", {"user": b"root", "role": b"root"}), ("AuthEnable", {})):
            keys.call(f"Auth/{method}", **fields)
        assert_keeps_watching(member, periods=2)


def test_a_watch_outlasts_a_registry_that_answers_no_request():
    """A defragmentation blocks requests, too."""
    with waiting_member("--discovery-request-timeout=1s", "--discovery-keepalive-timeout=10m") as (registry, _, member):
        assert_keeps_watching(member, periods=1)
        with paused(registry):
            assert_keeps_watching(member, periods=3)


def test_a_watch_on_a_used_connection_waits_for_its_confirmation():
    with relayed_member() as (relay, keys, member):
        assert_keeps_watching(member, periods=3)
        relay.release.set()
        register(keys, b"second")
        assert has_logged(member, ",second=http"), member.log_tail()
        assert relay.methods.count("Watch") == 1


def test_a_watch_on_a_new_connection_has_a_timeout():
    """Otherwise, an endpoint that only answers pings would hide the others."""
    with relayed_member(failure_count=1) as (_, _, member):
        assert has_logged(member, "the watch was not confirmed"), member.log_tail()


def test_a_new_connection_logs_in_again():
    """A restored registry does not answer a request with a token of its previous history."""
    with relayed_member("--discovery-user=u", "--discovery-password=pw", failure_count=1) as (relay, _, _):
        assert wait_until(lambda: relay.methods.count("Watch") >= 2)
        assert relay.methods[relay.methods.index("Watch"):][:3] == ["Watch", "Authenticate", "Watch"]


def test_a_waiting_member_survives_a_compaction_of_the_registry():
    with waiting_member() as (registry, keys, member):
        with paused(member):
            restart(registry, keys)
            register(keys, b"second")
            keys.call("KV/Compact", revision=register(keys, b"third"))
        assert has_logged(member, ",second=http"), member.log_tail()


def test_a_waiting_member_notices_a_silent_registry():
    with waiting_member("--discovery-request-timeout=1s") as (registry, keys, member):
        # By default, the gRPC core stops after two pings without a request.
        assert_keeps_watching(member, periods=12)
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
