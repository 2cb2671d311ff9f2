"""Runs `martletutl check` on data directories of Martlet and of real etcd 3.4, 3.5 and 3.6, damages them, and starts members on the repaired directories."""
import glob
import json
import os

import pytest

from support.checks import check
from support.servers import ETCD, ETCDUTL, GOLDEN, MARTLETUTL, ORACLES, SERVER, Server, run

SERVERS = {"Martlet": SERVER, "etcd 3.5": ETCD, "etcd 3.4": os.path.join(ORACLES, "3.4", "etcd")}
EVERYTHING = {"key": b"\0", "range_end": b"\0"}


def report(directory, *flags):
    """Returns the exit code and the reports: one object, and a second one with `--repair`."""
    code, output, error = run(MARTLETUTL, "check", directory, "-w", "json", *flags)
    return code, [json.loads(line) for line in output.splitlines()] or [error]


def write_data(server):
    """Writes keys, a lease and several snapshots. Returns the revision."""
    with server.client() as client:
        lease = client.call("Lease/LeaseGrant", TTL=3600)["ID"]
        for number in range(250):
            client.call("KV/Put", key=b"key %d" % (number % 50), value=b"%d" % number, lease=lease if number % 9 == 0 else 0)
        client.call("KV/DeleteRange", key=b"key 7")
        return client.call("KV/Compact", revision=100, physical=True)["header"]["revision"]


def flip(path, offset):
    with open(path, "r+b") as file:
        file.seek(offset)
        byte = file.read(1)[0]
        file.seek(offset)
        file.write(bytes([byte ^ 0x10]))


@pytest.mark.parametrize("name", SERVERS)
def test_directories(name, tmp_path):
    server = Server(SERVERS[name], flags=("--snapshot-count", "100"))
    with server:
        revision = write_data(server)
        code, found = report(server.data)
        check(f"{name}: a running member is reported", code == 2 and "in use" in str(found), found)
        server.stop()
        code, found = report(server.data)
        check(f"{name}: a stopped member has no errors", code == 0 and found[0]["errors"] == 0, found)
        check(f"{name}: revision and number of keys", (found[0]["revision"], found[0]["keys"], found[0]["leases"]) == (revision, 49, 1), found)

        # The first entry after the newest snapshot record.
        log = sorted(glob.glob(server.path("wal", "*.wal")))[-1]
        with open(log, "rb") as file:
            flip(log, file.read().rindex(b"key 3") + 1)
        code, found = report(server.data)
        names = [finding["file"] for finding in found[0]["findings"]]
        check(f"{name}: a damaged log is named", code == 1 and "member/wal/" + os.path.basename(log) in names, found)
        if name == "etcd 3.4":
            return  # Martlet does not start with its data
        target = str(tmp_path / "repaired")
        code, found = report(server.data, "--repair", target)
        problems = [finding["problem"] for finding in found[1]["findings"] if finding["severity"] == "error"]
        check(f"{name}: the repair reports the unread entries", code == 1 and problems == ["acknowledged entries may be lost"], found)
        code, found = report(target)
        check(f"{name}: the repaired directory has no errors", code == 0 and found[0]["errors"] == 0, found)
        for program in (SERVERS[name], SERVER):
            with Server(program, data=target) as repaired, repaired.client() as client:
                response = client.call("KV/Range", **EVERYTHING)
                check(f"{name}: {os.path.basename(program)} starts with the repaired directory",
                      response["header"]["revision"] == revision and response["count"] == 49, response["header"])


def test_golden_and_restored_directories(tmp_path):
    run("tar", "-xSzf", os.path.join(GOLDEN, "3.6.14", "golden.etcd.tar.gz"), "-C", str(tmp_path))
    data = str(tmp_path / "golden.etcd")
    code, found = report(data)
    check("etcd 3.6: a killed member has no errors", code == 0 and found[0]["keys"] > 0, found)
    restored = str(tmp_path / "restored")
    run(ETCDUTL, "snapshot", "restore", os.path.join(data, "member", "snap", "db"), "--skip-hash-check", "--data-dir", restored)
    code, found = report(restored)
    check("a restored directory has no errors", code == 0, found)
    os.remove(os.path.join(restored, "member", "snap", "db"))
    code, found = report(restored)
    check("a restored directory without its database has an error", code == 1, found)


def test_wrong_use(tmp_path):
    for arguments in ([], ["a", "b"], ["--unknown", "a"], [str(tmp_path)], [str(tmp_path / "missing")]):
        code, output, error = run(MARTLETUTL, "check", *arguments)
        check(f"check {arguments}: exit code 2 and an explanation", code == 2 and not output and error, (code, output, error))
