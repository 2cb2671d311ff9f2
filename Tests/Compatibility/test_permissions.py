"""Sends each request with each kind of identity to each real etcd release and to Martlet, with mutual TLS. The results must be equal, except for the
differences in `traffic/permission_differences.txt`."""
import contextlib
import json
import os

import grpc
import pytest

from support.certificates import Authority, context, credentials
from support.checks import check
from support.http_client import HTTPClient, b64
from support.messages import SCHEMA, decode, encode
from support.servers import RELEASES, SERVER, Client, Server, etcd_program, flags_like, free_port
from support.web_socket import WebSocket
from test_users import REQUESTS, prepare
from traffic.comparison import Allowed

DIFFERENCES = os.path.join(os.path.dirname(os.path.abspath(__file__)), "traffic", "permission_differences.txt")
LEADER = {"name": b"k", "key": b"k/none", "rev": 1, "lease": 8}
# Lease 7 has a key, 8 has none, and 99 does not exist.
ROWS = [("/etcdserverpb." + method, fields) for method, fields in REQUESTS + [
    *(("Lease/LeaseKeepAlive", {"ID": lease}) for lease in (7, 8, 99)), ("Lease/LeaseTimeToLive", {"ID": 8, "keys": True}),
    ("Cluster/MemberList", {"linearizable": True}), ("Maintenance/Snapshot", {}), ("Maintenance/Alarm", {"action": 1}),
    ("Auth/UserGet", {"name": b"roleless"}), ("Auth/RoleGet", {}), ("Auth/UserAdd", {"name": b"reader", "options": {"no_password": True}}),
    ("KV/Txn", {"failure": [{"request_put": {"key": b"a", "lease": 7}}]}), ("KV/RangeStream", {"key": b"k"})]] + [
    ("/v3lockpb.Lock/Unlock", {"key": b"k/none"}), ("/v3electionpb.Election/Proclaim", {"leader": LEADER}), ("/v3electionpb.Election/Resign", {"leader": LEADER}),
    ("/v3electionpb.Election/Leader", {"name": b"k"}), ("/v3lockpb.Lock/Lock", {"name": b"k1", "lease": 8}),
    ("/v3electionpb.Election/Campaign", {"name": b"k2", "lease": 8}), ("/v3electionpb.Election/Observe", {"name": b"k2"}),
    # They are not permitted to anybody but root, because the next client would wait for the lock.
    ("/v3lockpb.Lock/Lock", {"name": b"x"}), ("/v3electionpb.Election/Campaign", {"name": b"y"}),
    ("/etcdserverpb.Lease/LeaseRevoke", {"ID": 7}), ("/etcdserverpb.Auth/AuthDisable", {})]


class Files:
    """Certificates by their common name. The server's name is root."""

    def __init__(self, folder):
        authority = Authority(folder)
        self.authority = authority.certificate
        self.pairs = {name: authority.issue(name or "nameless", name) for name in ("root", "reader", "roleless", "unknown", "")}
        self.flags = ["--cert-file", self.pairs["root"][0], "--key-file", self.pairs["root"][1], "--trusted-ca-file", self.authority, "--client-cert-auth",
                      "--bcrypt-cost", "4"]

    def credentials(self, name):
        return credentials(self.authority, *self.pairs[name])


@pytest.fixture(scope="module", name="files")
def files_fixture(tmp_path_factory):
    return Files(str(tmp_path_factory.mktemp("certificates")))


def status(client, path, fields, metadata):
    """Returns the code and the text of a call's result, or of its first response if it is a stream."""
    request, response, client_streams, server_streams = SCHEMA.methods[path]
    data = encode(request, fields)
    if not server_streams:
        return "%d %s" % client.unary(path, data, metadata=metadata)[:2]
    call = (client.channel.stream_stream(path)(iter([data]), timeout=15, metadata=metadata) if client_streams
            else client.channel.unary_stream(path)(data, timeout=15, metadata=metadata))
    try:
        return "0 " + decode(response, next(call)).get("cancel_reason", b"").decode()
    except grpc.RpcError as error:
        return f"{error.code().value[0]} {error.details()}"
    except StopIteration:
        return "0 no response"
    finally:
        call.cancel()


def results(binary, flags, files):
    """Returns the status of each row for each identity. root is the last one, because some of its requests change the state."""
    with Server(binary, files.flags + flags, credentials=files.credentials("root")) as server, contextlib.ExitStack() as stack:
        clients = {name: stack.enter_context(Client(server.endpoint, files.credentials(name))) for name in files.pairs}
        root = clients["root"]
        root.call("Auth/UserAdd", name=b"roleless", password=b"roleless")
        tokens = prepare(root)
        tokens["roleless"] = (("token", root.call("Auth/Authenticate", name=b"roleless", password=b"roleless")["token"].decode()),)
        # A certificate does not count in a request that claims to come from the gateway.
        identities = {"anonymous": (root, (("grpcgateway-accept", "*/*"),)),
                      **{f"the certificate '{name}'": (clients[name], ()) for name in ("", "unknown", "roleless", "reader")},
                      **{f"the token '{name}'": (root, tokens[name]) for name in ("invalid", "roleless", "stranger", "reader", "owner", "root")}}
        found = {f"/etcdserverpb.Lease/LeaseLeases without keys, {name}": None for name in identities}
        root.call("KV/Put", key=b"k", value=b"v")
        root.call("Lease/LeaseGrant", ID=8, TTL=1000)
        for case, (client, metadata) in zip(list(found), identities.values()):
            found[case] = status(client, "/etcdserverpb.Lease/LeaseLeases", {}, metadata)
        for path, fields in ROWS:
            for name, (client, metadata) in identities.items():
                if "lease" in f"{path} {fields}".lower():  # an earlier request may have detached the key
                    root.rejection("KV/Put", key=b"k", value=b"v", lease=7)
                before = len(root.call("Lease/LeaseLeases").get("leases", [])) if "Lock/Lock" in path or "Campaign" in path else None
                case = f"{path} {fields}, {name}"
                found[case] = status(client, path, fields, metadata)
                if before is not None:
                    found[case] += f", {len(root.call('Lease/LeaseLeases').get('leases', [])) - before} new leases"
        return {case: text.strip() for case, text in found.items()}


def test_the_rows_cover_every_method():
    assert {path for path, _ in ROWS} == {path for path in SCHEMA.methods if not path.startswith("/martletpb.")}


@pytest.mark.parametrize("release", RELEASES)
def test_permission_table(release, files):
    allowed = Allowed(DIFFERENCES, release)
    expected, got = results(etcd_program(release), [], files), results(SERVER, flags_like(release), files)
    different = [f"{case}: etcd '{expected[case]}', Martlet '{got[case]}'" for case in expected
                 if expected[case] != got[case] and not allowed.allows(case, ("status", expected[case], got[case]))]
    check(f"{len(expected)} requests have the result of etcd {release}, except for {sum(allowed.used.values())} listed differences", not different,
          "\n".join(different))
    allowed.check_all_used()


def test_clients_of_the_gateway(files):
    """etcd's gateway gives a verified client the permissions of the server's name. In Martlet, it is a user without roles."""
    plain = f"127.0.0.1:{free_port()}"
    server = Server(SERVER, files.flags, credentials=files.credentials("root"))
    server.command[server.command.index("--listen-client-urls") + 1] += f",http://{plain}"
    with server, server.client() as root:
        token = prepare(root)["reader"][0][1]
        for name in ("", "root"):
            tls = context(files.authority, *files.pairs[name])
            with HTTPClient(server.endpoint, tls=tls) as client:
                for path, fields in (("cluster/member/list", {}), ("maintenance/status", {}), ("lease/grant", {"TTL": 60}),
                                     ("kv/txn", {"success": [{"request_txn": {}}]})):
                    check(f"'{name}' may call {path}", "header" in (got := client.call(path, **fields)), got)
                for path, fields, code in (("kv/range", {"key": b64("k")}, 7), ("kv/put", {"key": b64("k")}, 7), ("lease/revoke", {"ID": 7}, 7),
                                           ("auth/user/list", {}, 3), ("maintenance/hash", {}, 3)):
                    check(f"'{name}' may not call {path}", (got := client.call(path, **fields)).get("code") == code, got)
                check(f"'{name}': a token takes precedence", "kvs" in (got := client.call("kv/range", {"Authorization": token}, key=b64("k"))), got)
                check(f"'{name}': as in etcd, the field Accept makes the client anonymous",
                      (got := client.call("cluster/member/list", {"Accept": "*/*"})).get("code") == 3, got)
            with WebSocket(server.endpoint, "/v3/lease/keepalive", tls=tls) as stream:
                stream.send('{"ID": 99}')
                check(f"'{name}' is also a user on a WebSocket connection", "result" in json.loads(got := stream.receive()), got)
        with HTTPClient(plain) as client:
            check("a client without TLS is anonymous", (got := client.call("cluster/member/list")).get("code") == 3, got)
