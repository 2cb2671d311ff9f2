"""Checks bbolt files page by page: first those of a real etcd, to verify the checker, and then those of the server under test."""
import gzip
import json
import os
import shutil

from support.bolt import BoltFile, snapshot_hash
from support.bolt_check import check_file, problem
from support.checks import check
from support.servers import GOLDEN, Server, run


def test_golden_files(tmp_path):
    folder = str(tmp_path)
    snapshot = os.path.join(folder, "snapshot.db")
    with gzip.open(os.path.join(GOLDEN, "3.6.14", "snapshot.db.gz")) as packed, open(snapshot, "wb") as file:
        shutil.copyfileobj(packed, file)
    check_file("golden snapshot", snapshot)
    with open(os.path.join(GOLDEN, "3.6.14", "snapshot-status.json"), encoding="ascii") as file:
        recorded = json.load(file)["hash"]
    computed = snapshot_hash(BoltFile(snapshot).contents())
    check("golden snapshot: its hash equals that of etcdutl 3.6.14", computed == recorded, f"{computed} instead of {recorded}")
    run("tar", "-xSzf", os.path.join(GOLDEN, "3.6.14", "golden.etcd.tar.gz"), "-C", folder)
    check_file("golden db", os.path.join(folder, "golden.etcd", "member", "snap", "db"))
    damages(snapshot, folder)


def damages(path, folder):
    """Checks that the checker detects damage to each part of a page header, to elements and to meta pages."""
    with open(path, "rb") as file:
        good = file.read()
    root = BoltFile(path).meta.root
    cases = {"page id": (root * 4096, b"\xff"), "flags": (root * 4096 + 8, b"\x10"), "count": (root * 4096 + 10, b"\xff\xff"),
             "overflow": (root * 4096 + 12, b"\xff\xff\xff"), "position": (root * 4096 + 20, b"\xff\xff"),
             "key size": (root * 4096 + 24, b"\xff\xff\xff"), "both metas": (60, b"\xff", 4156)}
    for name, (at, change, *more) in cases.items():
        bad = bytearray(good)
        for offset in (at, *more):
            bad[offset:offset + len(change)] = change
        damaged = os.path.join(folder, "damaged.db")
        with open(damaged, "wb") as file:
            file.write(bad)
        check(f"damage to {name} is detected", problem(damaged) != "")


def test_written_file():
    """Writes small and large values, deletes and compacts, stops the server and checks its file."""
    with Server() as server:
        with server.client() as client:
            for number in range(3000):
                client.call("KV/Put", key=b"key/%05d" % (number % 1000), value=b"v" * (number % 700))
            for size in (0, 4000, 5000, 300_000, 1_000_000):
                client.call("KV/Put", key=b"large/%d" % size, value=os.urandom(size))
            client.call("KV/DeleteRange", key=b"key/00100", range_end=b"key/00500")
            revision = client.call("KV/Put", key=b"last", value=b"1")["header"]["revision"]
            client.call("KV/Compact", revision=revision - 100, physical=True)
        exit_code = server.stop()
        check("the server exits with 0 after SIGTERM", exit_code == 0, f"exit code {exit_code}: {server.log_tail(300)}")
        check_file("db after 3,000 writes, a compaction and a stop", server.path("snap", "db"))


def test_defragmented_file():
    """Defragments a file with many free pages. It must shrink to the size in Status, and be valid."""
    with Server() as server:
        with server.client() as client:
            for turn in range(20):
                for number in range(100):
                    client.call("KV/Put", key=b"key/%05d" % number, value=bytes([turn]) * (number * 31 % 9000))
                client.call("KV/Put", key=b"large", value=os.urandom(400_000 + 30_000 * turn))
            revision = client.call("KV/Put", key=b"last", value=b"1")["header"]["revision"]
            client.call("KV/Compact", revision=revision, physical=True)
            before = client.call("Maintenance/Status")
            response = client.call("Maintenance/Defragment")
            after = client.call("Maintenance/Status")
        check("the response of Defragment has no header", not response, response)
        check("defragmentation frees most unused pages", before["dbSizeInUse"] * 2 < before["dbSize"] and after["dbSize"] <= after["dbSizeInUse"] * 1.1,
              f"{before['dbSizeInUse']} of {before['dbSize']} in use before, {after['dbSizeInUse']} of {after['dbSize']} after")
        check("the file is truncated", os.path.getsize(server.path("snap", "db")) <= after["dbSize"] + 4096,
              os.path.getsize(server.path("snap", "db")))
        server.stop()
        check_file("db after a defragmentation", server.path("snap", "db"))
