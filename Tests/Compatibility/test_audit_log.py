"""Tests the audit log (`--audit-log`), which etcd does not have."""
import json
import os
import resource
import signal
import stat

from support.checks import check
from support.servers import Server, log_records, wait_until

REJECTED = (14, "etcdserver: the audit log cannot be written")
PUT = "/etcdserverpb.KV/Put"


def records(path):
    with open(path, encoding="utf-8") as file:
        return [json.loads(line) for line in file]


def test_records(tmp_path):
    path = str(tmp_path / "audit.log")
    with Server(flags=["--audit-log", path, "--bcrypt-cost", "4"]) as server, server.client() as client:
        client.call("Auth/UserAdd", name=b"root", password=b"secret-password")
        client.call("Auth/UserGrantRole", user=b"root", role=b"root")
        client.call("Auth/AuthEnable")
        token = client.call("Auth/Authenticate", name=b"root", password=b"secret-password")["token"].decode()
        client.unary(PUT, b"\x0a\x01k\x12\x0csecret-value", metadata=(("token", token),))
        client.unary(PUT, b"\x0a\x01k\x12\x0csecret-value")
        wait_until(lambda: [record["method"] for record in records(path)].count(PUT) == 2)
        found = records(path)[-2:]
        times, remotes = [record.pop("ts") for record in found], [record.pop("remote") for record in found]
        keys = [{"key": "k", "access": "write"}]
        check("a record has the user, the keys and the result", found == [
            {"method": PUT, "user": "root", "keys": keys, "code": "ok", "revision": 2},
            {"method": PUT, "keys": keys, "code": "invalidArgument", "error": "etcdserver: user name is empty"}], found)
        check("a record has the time and the client's address", all(time.startswith("20") for time in times) and remotes[0].startswith("127.0.0.1:"),
              f"{times} {remotes}")
        with open(path, encoding="utf-8") as file:
            text = file.read()
        check("the audit log contains no values, passwords or tokens", "secret" not in text and token not in text, text[-500:])
        check("only the server's user can read the file", stat.S_IMODE(os.stat(path).st_mode) == 0o600, oct(os.stat(path).st_mode))
        os.rename(path, path + ".old")
        server.process.send_signal(signal.SIGHUP)
        wait_until(lambda: os.path.exists(path))
        client.unary(PUT, b"\x0a\x01k")
        check("SIGHUP starts a new file", wait_until(lambda: os.path.exists(path) and len(records(path)) == 1), os.listdir(tmp_path))
        check("the server stops with exit code 0", server.stop() == 0)


def test_rotation(tmp_path):
    path = tmp_path / "audit.log"
    with Server(flags=["--audit-log", str(path), "--audit-log-max-size", "1", "--audit-log-max-backups", "2"]) as server, server.client() as client:
        key = b"\x0a\x84\x07" + b"k" * 900
        for _ in range(4500):
            client.unary(PUT, key)
        server.stop()
    sizes = [file.stat().st_size for file in tmp_path.iterdir()]
    check("full files are rotated, and the oldest are removed", len(sizes) == 3 and max(sizes) <= 1 << 20, sizes)


def test_full_disk(tmp_path):
    """/dev/full behaves like a file on a full disk. Replacing the link represents an operator who makes space."""
    path = str(tmp_path / "audit.log")
    os.symlink("/dev/full", path)
    for failure in ("ignore", "reject"):
        with Server(flags=["--audit-log", path, "--audit-log-failure", failure]) as server, server.client() as client:
            if failure == "ignore":
                codes = {client.unary(PUT, b"\x0a\x01k")[0] for _ in range(100)}
                check("requests are served although their records are lost", codes == {0}, codes)
            else:
                found = wait_until(lambda: client.unary(PUT, b"\x0a\x01k")[:2] == REJECTED)
                check("requests are rejected while their records would be lost", found)
                os.symlink(str(tmp_path / "new.log"), path + ".new")
                os.rename(path + ".new", path)
                check("requests are served again once the file can be written", wait_until(lambda: client.unary(PUT, b"\x0a\x01k")[0] == 0), server.log_tail())
                check("no record is lost", records(path)[0]["method"] == "/etcdserverpb.KV/Range", records(path)[:1])
            errors = [record for record in log_records(server.log) if record["msg"] == "failed to write the audit log"]
            check("the error is logged once", len(errors) == 1 and errors[0]["error"] == "no space left on device", errors)


def test_an_incomplete_record_is_removed_from_a_file_that_has_changed(tmp_path):
    """logrotate's `copytruncate` changes the length, too. The limit of a file's length behaves like a full disk."""
    path, length = str(tmp_path / "audit.log"), 1 << 30
    with Server(flags=["--audit-log", path]) as server, server.client() as client:
        os.truncate(path, length)
        resource.prlimit(server.process.pid, resource.RLIMIT_FSIZE, (length + 10, length + 10))
        client.unary(PUT, b"\x0a\x01k")
        assert wait_until(lambda: any(record["msg"] == "failed to write the audit log" for record in log_records(server.log)))
    check("the file keeps its other contents", os.path.getsize(path) == length, os.path.getsize(path))
