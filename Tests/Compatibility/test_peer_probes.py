"""Sends the HTTP requests of members to a real etcd and to Martlet. Status, header fields and body must be equal, except for named differences, each of
which must occur."""
import http.client
import json
import re

from support.checks import check
from support.messages import encode
from support.servers import ETCD, SERVER, Server

# Header fields that are not part of the protocol.
IGNORED_FIELDS = {"date", "content-length", "connection"}


class PeerClient:
    """Sends requests to the peer port of a server."""

    def __init__(self, server, binary):
        self.server, self.port = server, int(re.search(r":(\d+)$", server.command[server.command.index("--listen-peer-urls") + 1])[1])
        status, fields, body = self.call("GET", "/members")
        self.cluster, self.member = fields["x-etcd-cluster-id"], f"{json.loads(body)[0]['id']:x}"
        self.version = "3.5.1" if binary == ETCD else "3.6.14"

    def call(self, method, path, body=None, headers=None):
        """Returns (status, header fields, body)."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=10)
        try:
            connection.request(method, path, body, headers or {})
            response = connection.getresponse()
            fields = {name.lower(): value for name, value in response.getheaders()}
            return response.status, fields, response.read()
        except (OSError, http.client.HTTPException) as error:
            return type(error).__name__, {}, b""
        finally:
            connection.close()

    def headers(self, sender="ab", **changes):
        """Returns the header fields of a peer, with changes. None removes a field."""
        fields = {"X-Server-From": sender, "X-Server-Version": "3.5.1", "X-Min-Cluster-Version": "3.0.0",
                  "X-Etcd-Cluster-ID": self.cluster, "X-Raft-To": self.member}
        fields.update({name.replace("_", "-"): value for name, value in changes.items()})
        return {name: value for name, value in fields.items() if value is not None}

    def comparable(self, response):
        """Returns the part of a response that is equal for servers with different versions and clusters."""
        status, fields, body = response
        fields = {name: value for name, value in fields.items() if name not in IGNORED_FIELDS}
        if "x-etcd-cluster-id" in fields:
            fields["x-etcd-cluster-id"] = fields["x-etcd-cluster-id"] == self.cluster
        if "x-server-version" in fields:
            fields["x-server-version"] = fields["x-server-version"] == self.version
        text = body.decode("utf-8", "replace")
        text = re.sub(r'"Now":"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{1,9})?(Z|[+-]\d\d:\d\d)"', '"Now":"then"', text)
        return status, fields, text


def with_length(data):
    return len(data).to_bytes(8, "big") + data


def probes(peer):
    """Yields (name, method, path, body, header fields)."""
    headers, own = peer.headers, int(peer.member, 16)
    to_another = encode("raftpb.Message", {"type": 8, "to": 7, "from": 0xAB, "term": 1})
    missing = encode("etcdserverpb.LeaseKeepAliveRequest", {"ID": 77})
    yield "probing", "GET", "/raft/probing", None, {}
    yield "probing by POST", "POST", "/raft/probing", b"x", {}
    for path in ("/raft", "/raft/snapshot"):
        yield f"{path} by GET", "GET", path, None, headers()
        yield f"{path} of another cluster", "POST", path, b"", headers(X_Etcd_Cluster_ID="1")
        yield f"{path} without a cluster", "POST", path, b"", headers(X_Etcd_Cluster_ID=None)
        yield f"{path} of a server that is too old", "POST", path, b"", headers(X_Server_Version="2.3.8")
        yield f"{path} of a server without a version", "POST", path, b"", headers(X_Server_Version=None)
        yield f"{path} of a server that wants a newer one", "POST", path, b"", headers(X_Min_Cluster_Version="3.99.0")
    yield "a malformed message", "POST", "/raft", b"\x08", headers()
    yield "a message of an unknown member", "POST", "/raft", encode("raftpb.Message", {"type": 8, "to": own, "from": 0xAB, "term": 0}), headers()
    yield "an empty snapshot", "POST", "/raft/snapshot", b"", headers()
    yield "a snapshot with a truncated length", "POST", "/raft/snapshot", b"\0\0", headers()
    yield "a snapshot without its message", "POST", "/raft/snapshot", with_length(b"x" * 9)[:8], headers()
    yield "a snapshot with a truncated message", "POST", "/raft/snapshot", with_length(b"\x08\x07" * 9)[:12], headers()
    yield "a snapshot of a malformed message", "POST", "/raft/snapshot", with_length(b"\x08"), headers()
    yield "a message that is no snapshot", "POST", "/raft/snapshot", with_length(to_another), headers()
    for kind in ("msgapp", "message"):
        path = f"/raft/stream/{kind}/"
        yield f"{kind} by POST", "POST", path + "ab", b"", headers()
        yield f"{kind} of another cluster", "GET", path + "ab", None, headers(X_Etcd_Cluster_ID="1")
        yield f"{kind} of a server that is too old", "GET", path + "ab", None, headers(X_Server_Version="2.3.8")
        yield f"{kind} of an unknown member", "GET", path + "ab", None, headers()
        yield f"{kind} of an invalid member", "GET", path + "zz", None, headers()
        yield f"{kind} without a member", "GET", path, None, headers()
        yield f"{kind} of a long ID", "GET", path + "1" * 17, None, headers()
        yield f"{kind} with a longer path", "GET", path + "ab/cd", None, headers()
    yield "a stream of an unknown kind", "GET", "/raft/stream/other/ab", None, headers()
    yield "streams", "GET", "/raft/stream", None, headers()
    yield "streams without a kind", "GET", "/raft/stream/", None, headers()
    yield "members", "GET", "/members", None, {}
    yield "members by POST", "POST", "/members", b"", {}
    yield "members below", "GET", "/members/x", None, {}
    yield "promotion of an unknown member", "POST", "/members/promote/17", b"", {}
    yield "promotion of a voter", "POST", f"/members/promote/{own}", b"", {}
    yield "promotion of an invalid ID", "POST", "/members/promote/ab", b"", {}
    yield "promotion without an ID", "POST", "/members/promote/", b"", {}
    yield "promotion of an ID that is too large", "POST", "/members/promote/" + "9" * 20, b"", {}
    yield "promotion by GET", "GET", "/members/promote/17", None, {}
    yield "promotion's parent path", "GET", "/members/promote", None, {}
    yield "promotion's parent path by POST", "POST", "/members/promote", b"", {}
    for body in (b'{"revision":0}', b'{"revision":2}', b"{}", b"null", b'{"Revision":2,"other":[]}', b'{"revision":99}', b"", b"7",
                 b'{"revision":"2"}', b'{"revision":1.5}'):
        yield f"hash of {body.decode()}", "GET", "/members/hashkv", body, {}
    yield "hash for another cluster", "GET", "/members/hashkv", b"{}", {"X-Etcd-Cluster-ID": "1"}
    yield "hash by POST", "POST", "/members/hashkv", b"{}", {}
    yield "a missing lease", "POST", "/leases", missing, {}
    yield "a malformed renewal", "POST", "/leases", b"\x08", {}
    yield "renewal by GET", "GET", "/leases", None, {}
    yield "a lease", "POST", "/leases", encode("etcdserverpb.LeaseKeepAliveRequest", {"ID": 5}), {}
    inner = encode("etcdserverpb.LeaseTimeToLiveRequest", {"ID": 5, "keys": True})
    yield "time to live of a missing lease", "POST", "/leases/internal", b"\x0a\x02\x08\x4d", {}
    yield "time to live of a lease", "POST", "/leases/internal", b"\x0a" + bytes([len(inner)]) + inner, {}
    yield "a malformed time to live request", "POST", "/leases/internal", b"\x0a", {}
    yield "time to live of a lease by GET", "GET", "/leases/internal", None, {}
    yield "downgrade", "GET", "/downgrade/enabled", None, {}
    yield "downgrade by POST", "POST", "/downgrade/enabled", b"", {}
    yield "version by POST", "POST", "/version", b"", {}
    for path in ("/", "/raft/", "/raft/other", "/health", "/metrics", "/v2/keys", "/leases/other"):
        yield path, "GET", path, None, headers()
    # The last one, because it closes the connection.
    yield "a message for another member", "POST", "/raft", to_another, headers()


# Hashes have the field hash_revision since 3.5.5. Its value by the name of the probe; None is the current revision.
HASH_REVISIONS = {'hash of {"revision":0}': None, 'hash of {"revision":2}': 2, "hash of {}": None, "hash of null": None, 'hash of {"Revision":2,"other":[]}': 2}

ERROR_FIELDS = {"content-type": "text/plain; charset=utf-8", "x-content-type-options": "nosniff"}

# The reason for a difference and Martlet's response, by the name of the probe.
DIFFERENT = {
    "hash for another cluster": ("the requester's cluster is checked since 3.5.5", (412, ERROR_FIELDS, "cluster ID mismatch\n")),
    "a message for another member": ("etcd 3.5.1 accepts a message for another member, 3.6 rejects it",
                                     (500, {**ERROR_FIELDS, "x-etcd-cluster-id": True}, "error processing raft message\n")),
}


def with_hash_revision(response, revision):
    """Returns a response of etcd 3.5.1 with the field that later versions append."""
    status, fields, text = response
    return status, fields, f'{text[:-1]},"hash_revision":{revision or json.loads(text)["header"]["revision"]}}}'


def responses(binary):
    with Server(binary) as server, server.client() as client:
        client.call("Lease/LeaseGrant", TTL=1000, ID=5)
        client.call("KV/Put", key=b"leased", value=b"v", lease=5)
        peer, found = PeerClient(server, binary), {}
        for name, method, path, body, headers in probes(peer):
            if name.startswith("promotion"):
                # A real etcd ignores a membership change if its Raft does not know yet that the previous one is applied. Another entry
                # updates this state.
                client.call("KV/Put", key=b"between", value=b"changes")
            found[name] = peer.comparable(peer.call(method, path, body, headers))
        return found, listing(peer)


def listing(peer):
    """Returns the member list and the version."""
    members = json.loads(peer.call("GET", "/members")[2])
    versions = json.loads(peer.call("GET", "/version")[2])
    return members, versions


def test_peer_probes():
    (theirs, their_listing), (ours, our_listing) = responses(ETCD), responses(SERVER)
    for name, response in theirs.items():
        if response[0] == 301:  # the status of redirections in etcd 3.6.14
            response = (307, response[1], response[2].replace("Moved Permanently", "Temporary Redirect"))
        if name in HASH_REVISIONS:
            check(f"{name}: hash_revision exists since 3.5.5", ours[name] == with_hash_revision(response, HASH_REVISIONS[name]), (response, ours[name]))
        elif name in DIFFERENT:
            reason, expected = DIFFERENT[name]
            check(f"{name}: {reason}", ours[name] == expected != response, (response, ours[name]))
        else:
            check(name, ours[name] == response, f"\n       etcd {response}\n       Martlet {ours[name]}")
    check("the member lists are equal", our_listing[0] == their_listing[0], (our_listing[0], their_listing[0]))
    check("the version is that of etcd 3.6", our_listing[1]["etcdserver"].startswith("3.6."), our_listing[1])
