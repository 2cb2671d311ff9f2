"""Tests the rules of apply that changed between etcd releases (docs/internals/apply-rules.md), in a cluster of Martlet and two members of each release,
with TLS between the members. After each request, all members must have the same keys and the same auth revision."""
import contextlib

import pytest

from support.certificates import Authority
from support.checks import check
from support.cluster import Cluster, Loopback, Settings
from support.messages import SCHEMA, decode, encode, put_varint
from support.servers import RELEASES, SERVER, Server, etcd_program, flags_like, is_since, wait_until

NO_SPACE, DENIED = "etcdserver: mvcc: database space exceeded", "etcdserver: permission denied"
NESTED_PUTS_COUNT = "3.5.33, 3.6.14, 3.7.1"
ALARM = {"memberID": 1, "alarm": 1}


def put(key, **fields):
    return {"request_put": {"key": key, **fields}}


def nested(*operations):
    return {"request_txn": {"success": operations}}


class Members:
    """Clients of all members. The first one is Martlet. The user alice may write the keys that start with a, but not read them."""

    def __init__(self, release, clients):
        self.release, self.clients, self.tokens = release, clients, {}
        ours = clients[0]
        ours.call("Lease/LeaseGrant", ID=7, TTL=1000)
        ours.call("KV/Put", key=b"secret", lease=7)
        ours.call("Auth/RoleAdd", name=b"alice")
        ours.call("Auth/RoleGrantPermission", name=b"alice", perm={"permType": 1, "key": b"a", "range_end": b"b"})
        for name in (b"root", b"alice"):
            ours.call("Auth/UserAdd", name=name, password=name)
            ours.call("Auth/UserGrantRole", user=name, role=name)
        ours.call("Auth/AuthEnable")
        self.tokens = {name: ours.call("Auth/Authenticate", name=name.encode(), password=name.encode())["token"].decode() for name in ("root", "alice")}
        self.catch_up()

    def catch_up(self):
        """Waits until all members have applied the committed entries, which a linearizable read does before it checks the permissions."""
        for client in self.clients:
            client.rejection("KV/Range", key=b"k")

    def send(self, member, user, method, /, **fields):
        """Returns the error's text, and the response."""
        path = method if method.startswith("/") else "/etcdserverpb." + method
        request, response = SCHEMA.methods[path][:2]
        _, text, data = self.clients[member].unary(path, encode(request, fields), metadata=(("token", self.tokens[user]),))
        return text, decode(response, data)

    def commit_index(self):
        """Returns the cluster's commit index. A status alone can lack the entry of a request that another member has just completed."""
        self.catch_up()
        return self.send(0, "root", "Maintenance/Status")[1]["raftIndex"]

    def states(self):
        """Returns the revision, the keys and the auth revision of each member."""
        found = []
        for member in range(len(self.clients)):
            text, keys = self.send(member, "root", "KV/Range", key=b"\0", range_end=b"\0")
            assert not text, f"member {member}: {text}"
            found.append((keys["header"]["revision"], keys.get("kvs"), self.send(member, "root", "Auth/AuthStatus")[1]["authRevision"]))
        return found

    def expect_rejection(self, name, error, member, user, method, /, **fields):
        before = self.states()[0]
        text = self.send(member, user, method, **fields)[0]
        after = self.states()
        check(f"{name}: rejected, and no member changes", error in text and after == [before] * len(after), f"'{text}', {before} became {after}")


@pytest.fixture(scope="module", name="members", params=RELEASES)
def members_fixture(request, tmp_path_factory):
    authority = Authority(str(tmp_path_factory.mktemp("certificates")))
    pair = authority.issue("member", hosts=f"IP:127.0.0.1, IP:{Loopback().host}")
    flags = ["--peer-cert-file", pair[0], "--peer-key-file", pair[1], "--peer-trusted-ca-file", authority.certificate, "--peer-client-cert-auth",
             "--bcrypt-cost", "4", "--max-txn-ops", "10000"]
    cluster = Cluster(["martlet", request.param, request.param], Settings(scheme="https", election=1000, flags=flags))
    cluster.members[0].extra = flags_like(request.param)
    # Otherwise, a slow etcd formats the request of test_deep_transactions for a warning, which takes seconds and counts towards its timeout.
    for member in cluster.members[1:]:
        member.extra = ["--warning-apply-duration=1h" if is_since(request.param, "3.6") else "--experimental-warning-apply-duration=1h"]
    with cluster, contextlib.ExitStack() as stack:
        yield Members(request.param, [stack.enter_context(member.client()) for member in cluster.members])


def test_nested_puts_under_an_alarm(members):
    operations = [nested(nested(put(b"k")))]
    for number in range(5):
        assert not members.send(1, "root", "Maintenance/Alarm", action=1, **ALARM)[0]
        members.expect_rejection("at Martlet", NO_SPACE, 0, "root", "KV/Txn", success=operations)
        if is_since(members.release, NESTED_PUTS_COUNT):
            members.expect_rejection("at etcd", NO_SPACE, 1, "root", "KV/Txn", success=operations)
        assert not members.send(1 + number % 2, "root", "Maintenance/Alarm", action=2, **ALARM)[0]
        check("accepted as soon as another member has disarmed the alarm", not (text := members.send(0, "root", "KV/Txn", success=operations)[0]), text)


def test_permissions_in_transactions(members):
    for name, since, operation in (("a nested put", "3.5.28, 3.6.9", nested(put(b"secret"))), ("prev_kv", "3.5.30, 3.6.11", put(b"a", prev_kv=True)),
                                   ("the lease of another key", "3.5.30, 3.6.11", put(b"a", lease=7))):
        for member in (0, 1) if is_since(members.release, since) else (0,):
            members.expect_rejection(f"{name} at member {member}", DENIED, member, "alice", "KV/Txn", success=[operation])


@pytest.mark.parametrize("kind", [1, 2], ids=["NOSPACE", "CORRUPT"])
def test_permissions_under_an_alarm(members, kind):
    requests = [("Auth/RoleAdd", {"name": b"new"}), ("Auth/UserAdd", {"name": b"new", "options": {"no_password": True}}),
                ("Auth/UserGrantRole", {"user": b"alice", "role": b"root"})] + [("KV/DeleteRange", {"key": b"secret"}), ("Lease/LeaseRevoke", {"ID": 7})] * (kind == 1)
    assert not members.send(0, "root", "Maintenance/Alarm", action=1, memberID=1, alarm=kind)[0]
    try:
        for member in (0, 1) if is_since(members.release, "3.6") else (0,):
            for method, fields in requests:
                members.expect_rejection(f"{method} at member {member}", DENIED, member, "alice", method, **fields)
    finally:
        members.send(0, "root", "Maintenance/Alarm", action=2, memberID=1, alarm=kind)


@pytest.mark.parametrize("release", RELEASES)
def test_two_alarms(release):
    with Cluster(["martlet", release]) as cluster, cluster.members[0].client() as ours:
        for action, kind in ((1, 1), (1, 2), (2, 2)):
            ours.call("Maintenance/Alarm", action=action, memberID=1, alarm=kind)
        check("a put is rejected", NO_SPACE in ours.rejection("KV/Put", key=b"k"))
        with cluster.members[1].client() as etcd:
            check("etcd has not executed it", not etcd.call("KV/Range", key=b"k").get("kvs"))


@pytest.mark.parametrize("release", RELEASES)
def test_expiry_under_two_alarms(release):
    with Cluster(["martlet", release]) as cluster, cluster.members[0].client() as ours, cluster.members[1].client() as etcd:
        cluster.move_leader(cluster.members[0])
        ours.call("Lease/LeaseGrant", ID=7, TTL=2)
        for kind in (2, 1):
            ours.call("Maintenance/Alarm", action=1, memberID=1, alarm=kind)
        check("etcd does not revoke the lease", not wait_until(lambda: not etcd.call("Lease/LeaseLeases").get("leases"), 4))
        for kind in (2, 1):
            ours.call("Maintenance/Alarm", action=2, memberID=1, alarm=kind)
        check("it expires on both members afterwards", wait_until(lambda: not any(c.call("Lease/LeaseLeases").get("leases") for c in (ours, etcd)), 20))


def test_permissions_for_empty_ranges(members):
    for member in (0, 1) if is_since(members.release, "3.5.8") else (0,):
        members.expect_rejection(f"at member {member}", "invalid auth management", member, "root", "Auth/RoleGrantPermission", name=b"alice",
                                 perm={"key": b"z", "range_end": b"y"})


def test_an_empty_range_in_a_transaction(members):
    """The shape of a tree decides whether the range is permitted. It changed in 3.7, and the cluster version selects it."""
    permissions = [{"key": b"/a/", "range_end": b"/a0"}, {"key": b"/c/", "range_end": b"/c0"}, {"key": b"/c/"}]
    for permission in permissions:
        assert not members.send(1, "root", "Auth/RoleGrantPermission", name=b"alice", perm=permission)[0]
    text = members.send(1, "alice", "KV/Txn", success=[put(b"a"), {"request_range": {"key": b"/c/z", "range_end": b"/a/"}}])[0]
    states = members.states()
    check("all members decide alike", states == states[:1] * 3 and (DENIED in text) == is_since(members.release, "3.7"), f"'{text}', {states}")
    for permission in permissions:
        assert not members.send(1, "root", "Auth/RoleRevokePermission", role=b"alice", **permission)[0]


def test_invalid_operations_in_transactions(members):
    for _ in range(3):
        members.send(0, "root", "KV/Put", key=b"k")
    assert not members.send(0, "root", "KV/Compact", revision=3)[0]
    for member in (0, 1) if is_since(members.release, "3.7") else (0,):
        for revision, error in ((2, "has been compacted"), (1000, "future revision")):
            members.expect_rejection(f"a range at revision {revision}, at member {member}", error, member, "root", "KV/Txn",
                                     success=[put(b"k"), {"request_range": {"key": b"k", "revision": revision}}])
    members.expect_rejection("a put that keeps the value of a deleted key, which crashes etcd", "key not found", 0, "root", "KV/Txn",
                             success=[{"request_delete_range": {"key": b"j", "range_end": b"\0"}}, put(b"k", ignore_value=True)])


def test_deep_transactions(members):
    """Martlet rejects these requests of a client, but must apply them from the log. etcd 3.7 decodes at most 10,000 nested messages."""
    def deep(operation):
        data = encode("etcdserverpb.TxnRequest", {"success": [operation]})
        for _ in range(4000):
            data = b"\x22" + put_varint(len(data)) + data  # RequestOp.request_txn
            data = b"\x12" + put_varint(len(data)) + data  # TxnRequest.success
        return data

    def send(member, key):
        # etcd needs about 4 s of CPU time for this call even without Martlet, to encode the request and the response.
        return members.clients[member].unary("/etcdserverpb.KV/Txn", deep(put(key)), timeout=120, metadata=(("token", members.tokens["alice"]),))[1]

    before = members.states()[0][0]
    text, states = send(1, b"a-deep"), members.states()
    check("all members execute the put", not text and states == states[:1] * 3 and states[0][0] == before + 1, f"'{text}', {states}")
    check("Martlet does not propose it", "nested more than" in (text := send(0, b"a-deep")), text)
    if is_since(members.release, "3.5.28, 3.6.9"):
        check("no member executes a put without permission", DENIED in (text := send(1, b"secret")) and members.states() == states, text)


def test_unusual_encodings(members):
    """The first request would delete all following keys in etcd up to 3.6, and 3.7 cannot decode the second."""
    members.send(0, "root", "KV/Put", key=b"a")
    for method, data in (("DeleteRange", b"\x0a\x01a\x12\x00"), ("Put", b"\x0a\x01a\x18" + b"\x80" * 9 + b"\x02"),
                         ("Txn", b"\x12\x07\x1a\x05\x0a\x01a\x12\x00")):
        text = members.clients[0].unary("/etcdserverpb.KV/" + method, data, metadata=(("token", members.tokens["alice"]),))[1]
        states = members.states()
        check(f"{method} has the same effect on all members", not text and states == states[:1] * 3, f"'{text}', {states}")


def test_fields_with_another_wire_type(members):
    """etcd 3.7 copies them into the entry as unknown fields. Earlier releases reject the request."""
    before = members.states()[0][0]
    text = members.clients[1].unary("/etcdserverpb.KV/Put", b"\x0a\x01a\x08\x01", metadata=(("token", members.tokens["alice"]),))[1]
    states = members.states()
    check("the put has the same effect on all members", states == states[:1] * 3 and states[0][0] - before == is_since(members.release, "3.7"), f"'{text}', {states}")


def test_names_that_are_not_utf8(members):
    for method, fields in (("RoleAdd", {"name": b"\xff"}), ("UserGrantRole", {"user": b"alice", "role": b"\xc3"}),
                           ("UserAdd", {"name": b"new", "hashedPassword": b"\xff", "options": {"no_password": True}})):
        before = members.commit_index()
        text = members.send(0, "alice", "Auth/" + method, **fields)[0]
        after = members.commit_index()
        error = "invalid UTF-8" if is_since(members.release, "3.7") else DENIED
        check(f"{method} is rejected without an entry", error in text and after == before, f"'{text}', index {before} became {after}")


def test_names_that_are_too_long(members):
    for method, fields in (("RoleAdd", {}), ("UserAdd", {"password": b"p"})):
        members.expect_rejection(method, "too long a name", 0, "root", "Auth/" + method, name=b"n" * 32_769, **fields)


def test_version_37_requires_utf8():
    with Server(flags=["--etcd-version=3.7"]) as server, server.client() as client:
        assert "string field contains invalid UTF-8" in client.rejection("Auth/RoleAdd", name=b"\xff")


def test_simple_tokens(members):
    for issuer, client in enumerate(members.clients):
        members.tokens["new"] = client.call("Auth/Authenticate", name=b"alice", password=b"alice")["token"].decode()
        texts = [members.send(0, "new", "KV/Put", key=b"a")[0]]  # Martlet waits for the token's entry
        members.catch_up()
        texts += [members.send(member, "new", "KV/Put", key=b"a")[0] for member in (1, 2)]
        check(f"all members accept a token of member {issuer}", not any(texts), texts)


@pytest.mark.parametrize("release", RELEASES)
def test_a_stopped_etcd_keeps_its_results(release):
    """The log of a stopped member still contains the entries, but they are not applied again with other rules."""
    with Server(etcd_program(release)) as etcd, etcd.client() as client:
        client.call("KV/Put", key=b"before")
        client.call("Maintenance/Alarm", action=1, **ALARM)
        check("etcd has the documented rule", bool(client.rejection("KV/Txn", success=[nested(put(b"k"))])) == is_since(release, NESTED_PUTS_COUNT))
        expected = client.call("KV/Range", key=b"\0", range_end=b"\0")["kvs"]
        etcd.stop()
        with Server(data=etcd.data) as server, server.client() as ours:
            check("Martlet has the same keys", (got := ours.call("KV/Range", key=b"\0", range_end=b"\0")["kvs"]) == expected, got)
            check("the alarm is still active", NO_SPACE in ours.rejection("KV/Put", key=b"k"))


def test_nested_puts_exceed_the_quota():
    with Server(SERVER, ["--quota-backend-bytes", "500000"]) as server, server.client() as client:
        assert NO_SPACE in client.rejection("KV/Txn", success=[nested(put(b"k", value=bytes(600_000)))])
        assert not client.call("KV/Range", key=b"k").get("kvs")
