"""Compares /metrics with a real etcd 3.5.1: names, types, texts, labels, buckets, and the values after the same requests. Lists the differences between
etcd 3.5.1 and 3.6.14, whose version Martlet reports."""
import gzip
import http.client
import re
import threading
import time

from support.checks import check
from support.messages import encode
from support.servers import ETCD, Server
from support.watch_streams import WatchStream

# Families that exist in only one of the servers: {pattern: reason}. A pattern without a match fails the test.
ONLY_IN_ETCD_35 = {
    r"etcd_debugging_mvcc_range_total": "removed in 3.6",
    r"go_.*": "there is no Go runtime",
}
ONLY_IN_MARTLET = {
    r"martlet_.*": "features that etcd does not have",
    r"etcd_disk_wal_write_duration_seconds": "since 3.6",
    r"etcd_network_known_peers": "since 3.6",
    r"etcd_server_feature_enabled": "since 3.6",
    r"etcd_server_range_duration_seconds": "since 3.6",
    r"process_network_.*_bytes_total": "from the newer Prometheus client of 3.6",
}
# Families that exist only after certain events, which do not occur in this test.
EVENT_FAMILIES = {"etcd_debugging_server_alarms", "etcd_server_healthcheck", "etcd_server_healthchecks_total"}

# The families that etcd 3.6's own test requires of one member (tests/e2e/metrics_test.go, TestNoMetricsMissing), without `go_*`.
REQUIRED_BY_ETCD_36 = """
etcd_cluster_version etcd_debugging_auth_revision etcd_debugging_disk_backend_commit_rebalance_duration_seconds
etcd_debugging_disk_backend_commit_spill_duration_seconds etcd_debugging_disk_backend_commit_write_duration_seconds
etcd_debugging_lease_granted_total etcd_debugging_lease_renewed_total etcd_debugging_lease_revoked_total
etcd_debugging_lease_ttl_total etcd_debugging_mvcc_compact_revision etcd_debugging_mvcc_current_revision
etcd_debugging_mvcc_db_compaction_keys_total etcd_debugging_mvcc_db_compaction_last
etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds etcd_debugging_mvcc_db_compaction_total_duration_milliseconds
etcd_debugging_mvcc_events_total etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds
etcd_debugging_mvcc_keys_total etcd_debugging_mvcc_pending_events_total etcd_debugging_mvcc_slow_watcher_total
etcd_debugging_mvcc_total_put_size_in_bytes etcd_debugging_mvcc_watch_stream_total etcd_debugging_mvcc_watcher_total
etcd_debugging_server_lease_expired_total etcd_debugging_snap_save_marshalling_duration_seconds
etcd_debugging_snap_save_total_duration_seconds etcd_debugging_store_expires_total etcd_debugging_store_reads_total
etcd_debugging_store_watch_requests_total etcd_debugging_store_watchers etcd_debugging_store_writes_total
etcd_disk_backend_commit_duration_seconds etcd_disk_backend_defrag_duration_seconds
etcd_disk_backend_snapshot_duration_seconds etcd_disk_defrag_inflight etcd_disk_wal_fsync_duration_seconds
etcd_disk_wal_write_bytes_total etcd_disk_wal_write_duration_seconds etcd_grpc_proxy_cache_hits_total
etcd_grpc_proxy_cache_keys_total etcd_grpc_proxy_cache_misses_total etcd_grpc_proxy_events_coalescing_total
etcd_grpc_proxy_watchers_coalescing_total etcd_mvcc_db_open_read_transactions etcd_mvcc_db_total_size_in_bytes
etcd_mvcc_db_total_size_in_use_in_bytes etcd_mvcc_delete_total etcd_mvcc_hash_duration_seconds
etcd_mvcc_hash_rev_duration_seconds etcd_mvcc_put_total etcd_mvcc_range_total etcd_mvcc_txn_total
etcd_network_client_grpc_received_bytes_total etcd_network_client_grpc_sent_bytes_total etcd_network_known_peers
etcd_server_apply_duration_seconds etcd_server_client_requests_total etcd_server_go_version etcd_server_has_leader
etcd_server_health_failures etcd_server_health_success etcd_server_heartbeat_send_failures_total etcd_server_id
etcd_server_is_leader etcd_server_is_learner etcd_server_leader_changes_seen_total etcd_server_learner_promote_successes
etcd_server_proposals_applied_total etcd_server_proposals_committed_total etcd_server_proposals_failed_total
etcd_server_proposals_pending etcd_server_quota_backend_bytes etcd_server_range_duration_seconds
etcd_server_read_indexes_failed_total etcd_server_slow_apply_total etcd_server_slow_read_indexes_total
etcd_server_snapshot_apply_in_progress_total etcd_server_version etcd_snap_db_fsync_duration_seconds
etcd_snap_db_save_total_duration_seconds etcd_snap_fsync_duration_seconds grpc_server_handled_total
grpc_server_msg_received_total grpc_server_msg_sent_total grpc_server_started_total os_fd_limit os_fd_used
promhttp_metric_handler_requests_in_flight promhttp_metric_handler_requests_total""".split()

# The series of etcd's alert rules and dashboard (contrib/mixin) that a member without peers has.
ALERT_SERIES = """
etcd_server_has_leader etcd_server_leader_changes_seen_total grpc_server_handled_total grpc_server_handling_seconds_bucket
etcd_server_proposals_failed_total etcd_disk_wal_fsync_duration_seconds_bucket etcd_disk_backend_commit_duration_seconds_bucket
etcd_mvcc_db_total_size_in_bytes etcd_server_quota_backend_bytes etcd_mvcc_db_total_size_in_use_in_bytes
etcd_network_client_grpc_received_bytes_total etcd_network_client_grpc_sent_bytes_total grpc_server_started_total
process_resident_memory_bytes etcd_server_proposals_pending etcd_server_proposals_committed_total
etcd_server_proposals_applied_total etcd_server_is_leader""".split()
# Series about peers, which do not exist without a peer.
PEER_SERIES = ["etcd_network_peer_sent_failures_total", "etcd_network_peer_round_trip_time_seconds_bucket",
                "etcd_network_peer_sent_bytes_total", "etcd_network_peer_received_bytes_total"]

# Series that the same requests must change by the same amount.
EQUAL_CHANGES = """
etcd_debugging_lease_granted_total etcd_debugging_lease_renewed_total etcd_debugging_lease_revoked_total
etcd_debugging_lease_ttl_total_count etcd_debugging_lease_ttl_total_sum etcd_debugging_mvcc_db_compaction_keys_total
etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count etcd_debugging_mvcc_events_total
etcd_debugging_mvcc_total_put_size_in_bytes etcd_debugging_server_lease_expired_total
etcd_disk_backend_defrag_duration_seconds_count etcd_mvcc_delete_total etcd_mvcc_hash_duration_seconds_count etcd_mvcc_hash_rev_duration_seconds_count etcd_mvcc_put_total
etcd_mvcc_txn_total etcd_network_client_grpc_received_bytes_total etcd_server_apply_duration_seconds_count etcd_server_client_requests_total
etcd_server_health_failures etcd_server_health_success etcd_server_learner_promote_failures
etcd_server_learner_promote_successes etcd_server_proposals_failed_total etcd_server_leader_changes_seen_total
etcd_server_read_indexes_failed_total etcd_server_slow_read_indexes_total grpc_server_handled_total
grpc_server_msg_received_total grpc_server_msg_sent_total grpc_server_started_total
promhttp_metric_handler_requests_total""".split()
DIFFERENT_CHANGES = {  # {name: (difference to etcd, reason)}
    "etcd_network_client_grpc_sent_bytes_total": (2, "HashKV's response has the field hash_revision since 3.6"),
    "etcd_mvcc_range_total": (-2, "etcd also counts its own reads after a compaction and for the previous value of a watch"),
    "etcd_server_proposals_applied_total": (-1, "etcd proposes the promotion of an unknown member"),
    "etcd_server_proposals_committed_total": (-1, "for the same reason as the applied ones"),
}
# Series that must have the same values.
EQUAL_VALUES = """
etcd_debugging_auth_revision etcd_debugging_mvcc_compact_revision etcd_debugging_mvcc_current_revision
etcd_debugging_mvcc_keys_total etcd_debugging_mvcc_slow_watcher_total
etcd_debugging_mvcc_watch_stream_total etcd_debugging_mvcc_watcher_total etcd_disk_defrag_inflight
etcd_mvcc_db_open_read_transactions etcd_server_has_leader etcd_server_id etcd_server_is_leader etcd_server_is_learner
etcd_server_proposals_pending etcd_server_quota_backend_bytes os_fd_limit process_max_fds
promhttp_metric_handler_requests_in_flight""".split()

DIFFERENT_VALUES = {  # {name: (etcd's value, Martlet's value, reason)}
    "etcd_debugging_mvcc_pending_events_total": (1, 0, "events that a watch filters out stay pending in etcd"),
}

LINE = re.compile(r"([\w:]+)(?:\{(.*)\})? (\S+)$")
LABEL = re.compile(r'(\w+)="((?:[^"\\]|\\.)*)"(?:,|$)')


class Scrape:
    """A parsed response of /metrics. `families`: {name: (type, help)}; `series`: {name with suffix: {sorted labels: value}}; `order`: names in order."""

    def __init__(self, text):
        self.families, self.series, self.order, help_text = {}, {}, [], {}
        for line in text.split("\n"):
            if line.startswith("# HELP "):
                _, _, name, description = line.split(" ", 3)
                help_text[name] = description
            elif line.startswith("# TYPE "):
                _, _, name, kind = line.split(" ")
                if name in self.families:
                    raise ValueError(f"{name} occurs twice")
                self.families[name] = (kind, help_text[name])
                self.order.append(name)
            elif line:
                name, labels, value = LINE.match(line).groups()
                pairs = LABEL.findall(labels or "")
                if ",".join(f'{key}="{text}"' for key, text in pairs) != (labels or ""):
                    raise ValueError(f"invalid labels: {line}")
                self.series.setdefault(name, {})[tuple(sorted(pairs))] = float(value)

    def shape(self, family):
        """Returns the type, help text, label names and bucket bounds of a family."""
        names = {suffix: self.series[family + suffix] for suffix in ("", "_bucket", "_sum", "_count") if family + suffix in self.series}
        labels = {suffix: sorted({tuple(key for key, _ in pairs) for pairs in values}) for suffix, values in names.items()}
        bounds = sorted({value for pairs in names.get("_bucket", {}) for key, value in pairs if key == "le"}, key=float)
        return self.families[family], labels, bounds

    def nonzero_values(self, name):
        """Returns the series of a name whose value is not 0."""
        return {pairs: value for pairs, value in self.series.get(name, {}).items() if value != 0}

    def changes(self, before, name):
        old = before.nonzero_values(name)
        new = self.nonzero_values(name)
        return {pairs: new.get(pairs, 0) - old.get(pairs, 0) for pairs in {**old, **new} if new.get(pairs, 0) != old.get(pairs, 0)}


def fetch(server, **headers):
    """Returns (headers, body)."""
    connection = http.client.HTTPConnection(server.endpoint, timeout=10)
    connection.request("GET", "/metrics", headers=headers)
    response = connection.getresponse()
    body = response.read()
    connection.close()
    if response.status != 200:
        raise RuntimeError(f"/metrics has the status {response.status}")
    return response.headers, body


def scrape(server):
    return Scrape(fetch(server)[1].decode())


def probe(server, path):
    connection = http.client.HTTPConnection(server.endpoint, timeout=10)
    connection.request("GET", path)
    connection.getresponse().read()
    connection.close()


def op(kind, **fields):
    return {f"request_{kind}": fields}


def compare(key, revision):
    return {"key": key, "target": 2, "result": 0, "mod_revision": revision}


def keys_traffic(client):
    for number in range(20):
        client.call("KV/Put", key=b"k%d" % number, value=b"v" * number)
    client.call("KV/Put", key=b"k1", value=b"new", prev_kv=True)
    client.call("KV/Put", key=b"k1", ignore_value=True)
    client.rejection( "KV/Put", key=b"absent", ignore_value=True)
    client.rejection( "KV/Put", key=b"", value=b"x")
    client.rejection( "KV/Put", key=b"k1", lease=12345)
    for fields in ({"key": b"k1"}, {"key": b"k", "range_end": b"l"}, {"key": b"k", "range_end": b"l", "limit": 3},
                   {"key": b"k1", "serializable": True}, {"key": b"\0", "range_end": b"\0", "count_only": True}):
        client.call("KV/Range", **fields)
    client.rejection( "KV/Range", key=b"k1", revision=1_000_000)
    client.rejection( "KV/Range", key=b"")
    client.call("KV/DeleteRange", key=b"k2")
    client.call("KV/DeleteRange", key=b"k3", range_end=b"k5", prev_kv=True)
    client.call("KV/DeleteRange", key=b"absent")


def txn_traffic(client):
    put, read, delete = op("put", key=b"t", value=b"12"), op("range", key=b"t"), op("delete_range", key=b"t")
    client.call("KV/Txn", success=[put])
    client.call("KV/Txn", compare=[compare(b"absent", 0)], success=[put, read])
    client.call("KV/Txn", compare=[compare(b"absent", 7)], success=[put], failure=[read])
    client.call("KV/Txn", compare=[compare(b"absent", 0), compare(b"other", 0)], success=[read])
    client.call("KV/Txn", compare=[compare(b"absent", 0), compare(b"t", 5), compare(b"never", 0)], failure=[delete])
    client.call("KV/Txn", success=[op("txn", compare=[compare(b"t", 0)], success=[put, op("put", key=b"u")])])
    client.rejection( "KV/Txn", success=[put, put])
    # An invalid range would not count: Martlet rejects it without an entry (docs/internals/apply-rules.md).
    client.rejection( "KV/Txn", success=[read, op("put", key=b"t", lease=12345)])


def other_traffic(client):
    client.call("Lease/LeaseGrant", TTL=60, ID=7)
    client.call("Lease/LeaseGrant", TTL=3600, ID=8)
    client.rejection( "Lease/LeaseGrant", TTL=60, ID=7)
    for number in range(3):
        client.call("KV/Put", key=b"leased%d" % number, lease=7)
    client.call("Lease/LeaseRevoke", ID=7)
    client.rejection( "Lease/LeaseRevoke", ID=7)
    client.call("Lease/LeaseLeases")
    client.call("Maintenance/Hash")
    client.call("Maintenance/HashKV", revision=20)
    client.call("KV/Compact", revision=23, physical=True)  # not at a tombstone, which 3.5.1 would delete and 3.6 would keep
    client.rejection( "KV/Compact", revision=10)
    client.unary("/etcdserverpb.KV/Nonsense")
    client.unary("/etcdserverpb.KV/Range", b"\x0a\x01a", metadata=[("client-api-version", "3.99")])


class SteppedWatchStream:
    """A watch stream that waits for each response before the next request, so that both servers send the same number of responses."""

    def __init__(self, client):
        self.stream, self.expected = WatchStream(client), 0

    def send(self, responses=1, **fields):
        self.stream.send(encode("etcdserverpb.WatchRequest", fields))
        self.wait(responses)

    def wait(self, responses):
        self.expected += responses
        with self.stream.changed:
            if not self.stream.changed.wait_for(lambda: len(self.stream.responses) >= self.expected, 10):
                raise RuntimeError(f"{len(self.stream.responses)} responses on a watch stream instead of {self.expected}")


def watch_traffic(client):
    """Watches current and past revisions. Returns the stream that is still open, with two watches."""
    open_stream, closed_stream = SteppedWatchStream(client), SteppedWatchStream(client)
    open_stream.send(create_request={"key": b"w", "range_end": b"x"})
    open_stream.send(create_request={"key": b"w1", "prev_kv": True, "filters": [1]})
    for number in range(6):
        client.call("KV/Put", key=b"w%d" % (number % 3), value=b"x")
        open_stream.wait(2 if number % 3 == 1 else 1)
    client.call("KV/DeleteRange", key=b"w1")
    open_stream.wait(1)
    client.call("KV/Txn", success=[op("put", key=b"w2", value=b"12"), op("put", key=b"w3"), op("delete_range", key=b"w0")])
    open_stream.wait(1)
    open_stream.send(cancel_request={"watch_id": 1})
    open_stream.send(progress_request={})
    closed_stream.send(responses=2, create_request={"key": b"k", "range_end": b"l", "start_revision": 2})
    open_stream.send(create_request={"key": b"w", "range_end": b"x", "start_revision": 1_000_000})
    closed_stream.stream.close()
    return open_stream.stream


def lease_traffic(client):
    keep_alive = [encode("etcdserverpb.LeaseKeepAliveRequest", {"ID": number}) for number in (8, 8, 4242)]
    client.stream("/etcdserverpb.Lease/LeaseKeepAlive", keep_alive)
    client.call("Lease/LeaseGrant", TTL=1, ID=9)
    client.call("KV/Put", key=b"expiring", lease=9)
    time.sleep(4)  # the minimum TTL of etcd is 2 s


def traffic(server, client):
    """Sends the same requests to each server. Returns the watch stream that is still open."""
    keys_traffic(client)
    txn_traffic(client)
    stream = watch_traffic(client)
    other_traffic(client)
    lease_traffic(client)
    for _ in range(2):
        client.call("Maintenance/Defragment")
    client.rejection( "Cluster/MemberPromote", ID=77)
    probe(server, "/health")
    # The last commit and the compaction run after the last response.
    time.sleep(1)
    return stream


def comparable(changes):
    """Removes changes by entries that only one of the servers proposes by itself."""
    internal = {("op", name) for name in ("ClusterVersionSet", "ClusterMemberAttrSet", "PUT")}
    return {pairs: value for pairs, value in changes.items() if not internal & set(pairs)}


def check_families(real, ours):
    only_real = set(real.families) - set(ours.families)
    only_ours = set(ours.families) - set(real.families) - EVENT_FAMILIES
    for title, names, listed in (("etcd has", only_real, ONLY_IN_ETCD_35), ("Martlet has", only_ours, ONLY_IN_MARTLET)):
        unlisted = sorted(name for name in names if not any(re.fullmatch(pattern, name) for pattern in listed))
        unused = [pattern for pattern in listed if not any(re.fullmatch(pattern, name) for name in names)]
        check(f"each family that only {title} is listed with its reason", not unlisted and not unused, f"not listed: {unlisted}, unused: {unused}")
    common = sorted(set(real.families) & set(ours.families))
    different = []
    for name in common:
        if real.shape(name) != ours.shape(name):
            different.append(f"{name}: etcd {real.shape(name)}, Martlet {ours.shape(name)}")
    check(f"{len(common)} families have etcd's type, text, labels and buckets", len(common) > 90 and not different,
          "\n       ".join(different[:5]))
    missing = [name for name in REQUIRED_BY_ETCD_36 if name not in ours.families]
    check(f"all {len(REQUIRED_BY_ETCD_36)} families that etcd 3.6's own test requires exist", not missing, missing)
    check("families are sorted by name", ours.order == sorted(ours.order))


def check_values(real, ours):
    """Compares the series of both servers. Each argument is (scrape before the requests, scrape after them)."""
    different = []
    for name in EQUAL_CHANGES:
        expected, got = (comparable(after.changes(before, name)) for before, after in (real, ours))
        if expected != got:
            pairs = {key: (expected.get(key), got.get(key)) for key in {**expected, **got} if expected.get(key) != got.get(key)}
            different.append(f"{name}: (etcd, Martlet) {pairs}")
    check(f"{len(EQUAL_CHANGES)} families count the same requests as in etcd", not different, "\n       ".join(different))
    for name, (difference, reason) in DIFFERENT_CHANGES.items():
        counts = [after.changes(before, name)[()] for before, after in (real, ours)]
        check(f"{name} differs by {difference:+d} from etcd: {reason}", counts[1] - counts[0] == difference, counts)
    different = [f"{name}: etcd {real[1].nonzero_values(name)}, Martlet {ours[1].nonzero_values(name)}"
                 for name in EQUAL_VALUES if real[1].nonzero_values(name) != ours[1].nonzero_values(name)]
    check(f"{len(EQUAL_VALUES)} families have the same values as in etcd", not different, "\n       ".join(different))
    for name, (expected, own, reason) in DIFFERENT_VALUES.items():
        values = [after.series[name][()] for _, after in (real, ours)]
        check(f"{name} is {own}, but {expected} in etcd: {reason}", values == [expected, own], values)


def check_alert_series(real, ours):
    missing = [name for name in ALERT_SERIES if name not in ours.series]
    check("all series of etcd's alert rules and dashboard exist", not missing, missing)
    peers = [name for name in PEER_SERIES if name in real.series or name in ours.series]
    check("series about peers do not exist without peers, as in etcd", not peers, peers)


def failed_streams(server, client, attempts):
    """Returns a scrape after streams of both kinds have failed. etcd needs several attempts, because it counts some of them as canceled by their clients."""
    found = scrape(server)
    for _ in range(attempts):
        for method, message in (("Watch/Watch", b"\x0a\x7f"), ("Lease/LeaseKeepAlive", b"\xff")):
            client.stream(f"/etcdserverpb.{method}", [message])
        found = scrape(server)
        if len(found.series.get("etcd_network_server_stream_failures_total", {})) == 2:
            break
    return found


def check_stream_failures(real, ours):
    family = "etcd_network_server_stream_failures_total"
    shapes = [(found.shape(family), sorted(found.series.get(family, {}))) if family in found.families else None for found in (real, ours)]
    check("streams that fail because of an invalid message are counted as in etcd", shapes[0] and shapes[0] == shapes[1], shapes)
    check("each failed stream is counted", list(ours.series.get(family, {}).values()) == [1, 1], ours.series.get(family))


def test_comparison_with_etcd():
    with (Server(ETCD, flags=["--metrics", "extensive"]) as etcd, Server(flags=["--metrics", "extensive"]) as martlet,
          etcd.client() as first, martlet.client() as second):
        before = scrape(etcd), scrape(martlet)
        streams = traffic(etcd, first), traffic(martlet, second)
        after = scrape(etcd), scrape(martlet)
        for stream in streams:
            stream.close()
        failures = failed_streams(etcd, first, attempts=50), failed_streams(martlet, second, attempts=1)
    check_stream_failures(*failures)
    check_families(after[0], after[1])
    check_values((before[0], after[0]), (before[1], after[1]))
    check_alert_series(after[0], after[1])


def test_consistency():
    """Checks that do not need a real etcd."""
    with Server() as server:
        headers, body = fetch(server)
        check("the response has Prometheus' text format", headers["Content-Type"] == "text/plain; version=0.0.4; charset=utf-8",
              headers["Content-Type"])
        packed_headers, packed = fetch(server, **{"Accept-Encoding": "gzip"})
        check("the response is compressed on request", packed_headers["Content-Encoding"] == "gzip" and len(packed) * 4 < len(body)
              and Scrape(gzip.decompress(packed).decode()).order == Scrape(body.decode()).order)
        found = Scrape(body.decode())
        check("call durations exist only with extensive metrics", "grpc_server_handling_seconds" not in found.families)
        resident = server.memory("VmRSS")
        shown = scrape(server).series["process_resident_memory_bytes"][()]
        check("the memory of the process is that of /proc", 0.5 * resident < shown < 2 * resident, f"{shown} instead of {resident}")
        for path in ("/livez", "/readyz", "/readyz/non_learner"):
            probe(server, path)
        with server.client() as client:
            client.call("Maintenance/Alarm", action=1, memberID=77, alarm=2)
        probe(server, "/readyz")
        found = scrape(server)
        failed = (("name", "data_corruption"), ("status", "error"), ("type", "readyz"))
        passed = (("name", "non_learner"), ("status", "success"), ("type", "readyz"))
        checks = found.series["etcd_server_healthchecks_total"]
        check("health checks are counted by their result", checks.get(failed) == 1 and checks.get(passed) == 3, checks)
        check("an alarm has a series", found.series["etcd_debugging_server_alarms"] ==
              {(("alarm_type", "CORRUPT"), ("server_id", "4d")): 1}, found.series.get("etcd_debugging_server_alarms"))


def inconsistencies(found, before):
    """Returns the errors in a scrape, alone and compared with the previous one."""
    errors = [f"{name} is missing" for name in before.families if name not in found.families]
    for name, (kind, _) in found.families.items():
        if kind == "histogram":
            for pairs, count in found.series[name + "_count"].items():
                buckets = [(float(dict(one)["le"]), value) for one, value in found.series[name + "_bucket"].items()
                           if tuple(pair for pair in one if pair[0] != "le") == pairs]
                counts = [value for _, value in sorted(buckets)]
                if counts != sorted(counts) or counts[-1] != count:
                    errors.append(f"{name}: {counts} of {count}")
        for suffix in {"counter": [""], "histogram": ["_bucket", "_sum", "_count"]}.get(kind, []):
            now = found.series[name + suffix]
            errors += [f"{name}{suffix} {pairs} decreased from {value} to {now.get(pairs)}"
                      for pairs, value in before.series.get(name + suffix, {}).items() if now.get(pairs, -1) < value]
    return errors


def test_consistency_under_load():
    """Scrapes a server under load. Each scrape must be complete and consistent, and all calls must succeed."""
    rejected, done, stop = [], [0] * 4, threading.Event()

    def work(server, number):
        with server.client() as client:
            while not stop.is_set():
                try:
                    client.call("KV/Put", key=b"key%d" % (done[number] % 500), value=b"x" * 500)
                    client.call("KV/Range", key=b"key", range_end=b"kez", limit=20)
                    if number == 0 and done[0] % 50 == 49:
                        client.call("Maintenance/Defragment", timeout=60)
                    done[number] += 1
                except RuntimeError as error:
                    rejected.append(str(error))
                    return

    with Server(flags=["--metrics", "extensive"]) as server:
        threads = [threading.Thread(target=work, args=(server, number)) for number in range(len(done))]
        for thread in threads:
            thread.start()
        errors, scrapes, last = [], 0, scrape(server)
        while scrapes < 100 or min(done) < 60 and not rejected:
            found = scrape(server)
            errors += inconsistencies(found, last)
            scrapes, last = scrapes + 1, found
        stop.set()
        for thread in threads:
            thread.join()
        puts = scrape(server).series["etcd_mvcc_put_total"][()]
    check(f"{scrapes} scrapes during {sum(done)} rounds of requests are complete, and no counter decreases", not errors, "\n       ".join(errors[:5]))
    check("all calls succeed during scrapes, and are counted", not rejected and puts == sum(done), f"{rejected[:2]}, {puts} of {sum(done)}")
