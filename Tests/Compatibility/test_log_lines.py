"""Tests log lines that operators' tools and etcd's own tests parse. The statistics of requests are compared with those of a real etcd 3.5.1."""
import contextlib
import itertools
import json
import os
import re
import subprocess

from support.checks import check
from support.messages import SCHEMA, decode, encode
from support.servers import ETCD, SERVER, Server, environment, log_records, wait_until

PODS, POD = b"/registry/pods/", b"/registry/pods/default/web-0"

# Requests of a Kubernetes API server and an operator, which are sent to both servers.
REQUESTS = [
    ("KV/Txn", {"compare": [{"target": 2, "key": POD, "mod_revision": 0}], "success": [{"request_put": {"key": POD, "value": b"secret 1"}}],
                "failure": [{"request_range": {"key": POD}}]}),
    ("KV/Txn", {"compare": [{"target": 2, "key": POD, "mod_revision": 99}], "success": [{"request_put": {"key": POD, "value": b"secret 2"}}],
                "failure": [{"request_range": {"key": POD}}]}),
    ("KV/Txn", {"compare": [{"target": 3, "key": POD, "value": b"secret 1"}, {"result": 1, "key": POD, "version": 0}],
                "success": [{"request_range": {"key": PODS, "range_end": b"/registry/pods0", "limit": 5}}, {"request_delete_range": {"key": b"x\n\"\x00"}},
                            {"request_txn": {"success": [{"request_put": {"key": b"nested", "value": b"secret 3"}}]}}]}),
    ("KV/Txn", {"success": [{"request_range": {"key": POD}}]}),
    ("KV/Range", {"key": PODS, "range_end": b"/registry/pods0", "limit": 500}), ("KV/Range", {"key": POD, "serializable": True, "count_only": True}),
    ("KV/Put", {"key": b"k", "value": b"secret 4", "prev_kv": True}), ("KV/DeleteRange", {"key": b"k", "prev_kv": True}),
    ("KV/DeleteRange", {"key": b"none", "range_end": b"nonf"}), ("Lease/LeaseGrant", {"TTL": 100, "ID": 7}), ("KV/Put", {"key": b"k", "value": b"v", "lease": 7}),
    ("Lease/LeaseRevoke", {"ID": 7}), ("KV/Compact", {"revision": 3}),
]
REJECTED = [("KV/Put", {"key": b"k", "value": b"secret 5", "lease": 99}), ("KV/Txn", {"success": [{"request_put": {"key": b"d"}}, {"request_put": {"key": b"d"}}]})]


def records(server, message, count=1):
    """Waits until the log contains a number of records with a message. Returns all of them."""
    def find():
        return [record for record in log_records(server.log) if record["msg"].startswith(message)]
    wait_until(lambda: len(find()) >= count, 10, 0.05)
    return find()


def logged(binary):
    """Returns (statistics of each request, slow entries, whether the log contains values) from a server's log."""
    flags = ["--log-level=debug", "--experimental-warning-apply-duration=1ns"]
    with Server(binary, flags) as server, server.client() as client:
        before = len(records(server, "request stats"))
        applied = len(records(server, "apply request took too long"))
        for method, fields in REQUESTS + REJECTED:
            path = "/etcdserverpb." + method
            client.unary(path, encode(SCHEMA.methods[path][0], fields))
        statistics = records(server, "request stats", count=before + len(REQUESTS + REJECTED))[before:]
        # Martlet does not measure read-only transactions separately.
        entries = [record for record in records(server, "apply request took too long")[applied:] if record["prefix"] != "read-only txn "]
        with open(server.log, encoding="utf-8", errors="replace") as log:
            secrets = "secret" in log.read()
    return statistics, entries, secrets


def test_logged_requests():
    (etcd, etcd_entries, _), (ours, entries, leaks) = logged(ETCD), logged(SERVER)
    compared = ["response type", "request count", "request size", "response count", "response size", "request content"]
    different = [f"etcd {[a.get(name) for name in compared]}\n            Martlet {[b.get(name) for name in compared]}"
                 for a, b in zip(etcd, ours) if any(a.get(name) != b.get(name) for name in compared)]
    check(f"{len(ours) - len(different)} of {len(etcd)} requests are logged with etcd's statistics", len(etcd) == len(ours) > 10 and not different,
          "\n       ".join(different[:5]))
    address = re.compile(r"127\.0\.0\.1:\d+$")
    check("each request is logged with its client, start and duration",
          ours and all(address.match(line["remote"]) and re.match(r"\d{4}-\d\d-\d\dT", line["start time"]) and line["time spent"] for line in ours), ours[:1])
    # The response sizes of lease requests differ, because etcd logs them before the header is complete.
    texts = [[(line["prefix"], re.sub(r"ID:\d+", "ID:N", line["request"]), "lease_" in line["request"] or line["response"]) for line in found]
             for found in (etcd_entries, entries)]
    different = [f"etcd {a}, Martlet {b}" for a, b in zip(*texts) if a != b]
    check(f"{len(texts[1]) - len(different)} of {len(texts[0])} slow entries and ranges are logged with etcd's texts", len(texts[0]) == len(texts[1]) > 5 and not different,
          "\n       ".join(different[:5]) or texts)
    check("the log contains no values", not leaks)


def test_messages():
    flags = ["--snapshot-count=20", "--snapshot-catchup-entries=1000", "--bootstrap-defrag-threshold-megabytes=1000", "--max-snapshots=4",
             "--feature-gates=CompactHashCheck=true", "--compact-hash-check-time=300ms"]
    with Server(flags=flags) as server, server.client() as client:
        start = records(server, "starting a Martlet server")[0]
        check("the startup line has etcd's settings", (start.get("snapshot-catchup-entries"), start.get("v2-deprecation")) == (1000, "write-only"), start)
        served = records(server, "serving client traffic")
        check("serving client traffic", [(line["msg"], line["traffic"], line["address"]) for line in served] == [
            ("serving client traffic insecurely; this is strongly discouraged!", "grpc+http", server.endpoint)], served)
        skipped = records(server, "Skipping defragmentation")
        check("a skipped defragmentation at startup is logged", len(skipped) == 1 and skipped[0]["bootstrap-defrag-threshold-bytes"] == 1000 << 20, skipped)
        check("the deprecation of --max-snapshots is logged", records(server, "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8."))
        for number in range(30):
            client.call("KV/Put", key=b"k", value=b"%d" % number)
        client.call("KV/Compact", revision=10)
        saved = records(server, "saved snapshot")
        check("saved snapshot", saved and saved[0]["snapshot-index"] >= 20, saved)
        checked = records(server, "finished compaction hash check")
        check("finished compaction hash check", checked and "number-of-hashes-checked" in checked[0], checked)


USER_REQUESTS = [
    ("UserAdd", {"name": b"root", "password": b"secret"}), ("UserAdd", {"name": b"alice", "password": b"secret"}), ("RoleAdd", {"name": b"reader"}),
    ("RoleAdd", {"name": b"writer"}), ("RoleGrantPermission", {"name": b"reader", "perm": {"key": b"a", "range_end": b"b"}}),
    ("RoleGrantPermission", {"name": b"reader", "perm": {"permType": 2, "key": b"x"}}), ("RoleRevokePermission", {"role": b"reader", "key": b"a", "range_end": b"b"}),
    ("UserGrantRole", {"user": b"root", "role": b"root"}), ("UserGrantRole", {"user": b"alice", "role": b"writer"}), ("UserGrantRole", {"user": b"alice", "role": b"reader"}),
    ("UserGrantRole", {"user": b"alice", "role": b"reader"}), ("UserRevokeRole", {"name": b"alice", "role": b"writer"}),
    ("UserChangePassword", {"name": b"alice", "password": b"secret"}), ("UserDelete", {"name": b"alice"}), ("RoleDelete", {"role": b"reader"}), ("RoleAdd", {"name": b"writer"}),
    ("AuthDisable", {}), ("AuthEnable", {}), ("Authenticate", {"name": b"root", "password": b"wrong"}), ("Authenticate", {"name": b"root", "password": b"secret"}),
    ("AuthEnable", {}), ("AuthDisable", {})]


def logged_users(binary):
    """Returns the log records of requests about users, without fields that differ between runs."""
    with Server(binary, ["--log-level=debug"]) as server, server.client() as client:
        metadata = ()
        for method, fields in USER_REQUESTS:
            path = "/etcdserverpb.Auth/" + method
            code, _, response = client.unary(path, encode(SCHEMA.methods[path][0], fields), metadata=metadata)
            if method == "Authenticate" and code == 0:
                metadata = (("token", decode(SCHEMA.methods[path][1], response)["token"].decode()),)
        records(server, "disabled authentication")
        wanted = re.compile(r"(enabled|disabled) authentication|authentication is|authenticated|(added|deleted|changed|granted|revoked|created|ignored) .*(user|role|range)$"
                            r"|granted/updated|invalid password|simple token is")
        return [{name: value for name, value in record.items() if name not in ("ts", "caller", "token")}
                for record in log_records(server.log) if wanted.match(record["msg"])]


def test_users():
    expected, got = logged_users(ETCD), logged_users(SERVER)
    different = [f"etcd {a}, Martlet {b}" for a, b in itertools.zip_longest(expected, got) if a != b]
    check(f"{len(expected)} lines about users and roles are etcd's", len(expected) > 20 and not different, "\n       ".join(different))


def test_a_stalled_reader_of_the_log_delays_no_request(tmp_path):
    """The loop logs each put. In etcd, only the requests that log wait for the reader."""
    os.mkfifo(path := tmp_path / "pipe")
    with open(os.open(path, os.O_RDONLY | os.O_NONBLOCK), "rb") as pipe, Server(flags=[f"--log-outputs={path}", "--warning-apply-duration=1ns"]) as server:
        with server.client() as client:
            for _ in range(500):
                client.call("KV/Put", key=b"k" * 10_000)
        server.process.terminate()
        os.set_blocking(pipe.fileno(), True)
        lines = [json.loads(line) for line in pipe]
        assert server.process.wait(20) == 0
    check("the exit waits for the remaining lines", any(line["msg"] == "stopped" for line in lines), lines[-1])
    counts = sum("kkk" in line.get("request", "") for line in lines), sum(line["count"] for line in lines if "were lost" in line["msg"])
    check("each put has a line, or counts as lost", min(counts) > 20 and sum(counts) >= 500, counts)


def test_a_pipe_that_does_not_block_loses_no_line():
    reader, writer = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
    with open(reader, "rb") as pipe, contextlib.closing(Server(flags=["--warning-apply-duration=1ns"])) as server:
        with open(writer, "wb"):
            server.process = subprocess.Popen(server.command, stderr=writer, env=environment(), cwd=server.folder)
        with server.wait().client() as client:
            for _ in range(50):
                client.call("KV/Put", key=b"k" * 10_000)
        server.process.terminate()
        os.set_blocking(reader, True)
        assert sum("kkk" in json.loads(line).get("request", "") for line in pipe) >= 50
