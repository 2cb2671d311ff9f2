"""Automatic space management, in members that are killed while they recover."""
import itertools
import os
import time

from support.servers import Server, log_records, wait_until

QUOTA = 48 << 20  # a file grows in steps of 16 MiB
VALUE = bytes(100_000)


def fill(client, key=lambda number: b"k"):
    """Writes until the space has run out. Returns the number of acknowledged writes."""
    for number in itertools.count():
        if error := client.rejection("KV/Put", key=key(number), value=VALUE):
            assert "database space exceeded" in error
            return number
        time.sleep(0.005)  # the size is that of the last commit


def test_by_default_a_member_only_warns():
    with Server(flags=["--quota-backend-bytes", str(QUOTA)]) as server, server.client() as client:
        fill(client)
        assert wait_until(lambda: client.rejection("KV/Put", key=b"k") and "close to its quota" in server.log_tail())
        assert client.call("Maintenance/Alarm")["alarms"] and client.call("KV/Range", key=b"k", revision=2)["kvs"]


def test_a_member_recovers_from_its_alarm():
    with Server(flags=["--quota-backend-bytes", str(QUOTA)]) as server:
        with server.client() as client:
            count = fill(client)
            assert client.rejection("KV/Put", key=b"k", value=VALUE) and client.call("Maintenance/Alarm")["alarms"]
        full = os.path.getsize(server.path("snap", "db"))
        server.command += ["--quota-compaction-retention", "10", "--auto-defrag-free-percent", "50", "--auto-disarm-nospace"]
        for message in ("compacted the history", "defragment"):
            server.kill()
            server.launch()
            assert wait_until(lambda: any(message in record["msg"] for record in log_records(server.log)), interval=0.002), server.log_tail()
        server.kill()
        with server.start().client() as client:
            assert wait_until(lambda: not client.rejection("KV/Put", key=b"k", value=VALUE)), server.log_tail()
            assert client.call("KV/Range", key=b"k")["kvs"][0]["version"] > count
            assert wait_until(lambda: os.path.getsize(server.path("snap", "db")) < full - QUOTA / 2)


def test_the_reserve_and_free_pages():
    with Server(flags=["--quota-backend-bytes", str(2 * QUOTA), "--quota-reserve-percent", "50", "--quota-counts-used-space"]) as server, server.client() as client:
        fill(client, lambda number: b"k%d" % number)
        client.call("KV/Put", key=b"leader", value=bytes(900), lease=client.call("Lease/LeaseGrant", TTL=60)["ID"])
        rewrite = {"key": b"k0", "ignore_value": True}
        for error in (client.rejection("KV/Put", **rewrite), client.rejection("KV/Txn", success=[{"request_put": rewrite}])):
            assert "database space exceeded" in (error or "")
        assert not client.call("Maintenance/Alarm").get("alarms")
        client.call("KV/Compact", revision=client.call("KV/DeleteRange", key=b"k", range_end=b"l")["header"]["revision"], physical=True)
        assert client.call("Maintenance/Status")["dbSize"] > QUOTA - len(VALUE)
        client.call("KV/Put", key=b"k", value=VALUE)


def test_a_small_transaction_cannot_rewrite_values_into_the_reserve():
    with Server(flags=["--quota-backend-bytes", str(2 * QUOTA), "--quota-reserve-percent", "50", "--quota-counts-used-space"]) as server, server.client() as client:
        rewrites = [{"request_put": {"key": b"%d" % number, "ignore_value": True}} for number in range(30)]
        for rewrite in rewrites:
            client.call("KV/Put", key=rewrite["request_put"]["key"], value=bytes(1 << 20))
        assert wait_until(lambda: client.call("Maintenance/Status")["dbSizeInUse"] > 30 << 20)
        assert "database space exceeded" in (client.rejection("KV/Txn", success=rewrites) or "")
        client.call("KV/Txn", success=rewrites[:5])
