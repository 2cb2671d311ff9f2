"""Continuous backups of members that are killed under load. Restored members are compared key by key with the original's history."""
import datetime
import json
import os
import random
import shutil
import subprocess
import threading
import time

from support.cluster import Cluster, Settings
from support.servers import MARTLETUTL, NAME, PEER_URL, Server, log_records, run, wait_until

ALL_KEYS = {"key": b"\0", "range_end": b"\0"}


def backup(*arguments):
    code, out, error = run(MARTLETUTL, "backup", *map(str, arguments), "-w", "json", seconds=120)
    assert code == 0, error
    return [json.loads(line) for line in out.splitlines()]


def restoring(directory, target, data):
    return ["restore", str(directory), "--to", str(target), "--data-dir", str(data), "--name", NAME, "--initial-cluster", f"{NAME}={PEER_URL}",
            "--initial-advertise-peer-urls", PEER_URL]


def revision(client):
    return client.call("KV/Range", key=b"k")["header"]["revision"]


def wait_for_backup(server):
    with server.client() as client:
        assert wait_until(lambda: server.metric("martlet_backup_revision") == revision(client)), server.log_tail()


def write(server, stop):
    with server.client() as client:
        while not stop.wait(0.002):
            key, lease = b"k%03d" % random.randrange(300), random.randrange(1, 9)
            method, fields = random.choices([
                ("KV/Put", {"key": key, "value": os.urandom(random.randrange(3000)), "lease": random.choice([0, 0, lease])}),
                ("KV/DeleteRange", {"key": key, "range_end": key[:-1] + b"9"}),
                ("Lease/LeaseGrant", {"ID": lease, "TTL": 600}), ("Lease/LeaseRevoke", {"ID": lease})], [30, 1, 2, 1])[0]
            client.rejection(method, **fields)


def test_points_in_time(tmp_path):
    directory, stop, points = tmp_path / "backups", threading.Event(), []
    with Server(flags=["--backup-dir", directory, "--backup-interval", "100ms", "--backup-snapshot-interval", "2s"]) as server:
        writers = [threading.Thread(target=write, args=(server, stop), daemon=True) for _ in range(3)]
        for writer in writers:
            writer.start()
        for _ in range(5):
            assert wait_until(lambda: server.metric("martlet_backup_revision"))
            time.sleep(0.5 + random.random())
            with server.client() as client:
                points.append((revision(client), datetime.datetime.now(datetime.timezone(datetime.timedelta(hours=-5))).isoformat(), revision(client)))
            assert wait_until(lambda: server.metric("martlet_backup_revision") > points[-1][2])
            time.sleep(random.random() / 10)
            server.kill()
            server.start()
        stop.set()
        for writer in writers:
            writer.join()
        wait_for_backup(server)
        with server.client() as client:
            points += [(first, first, first) for first, _, _ in points] + [(revision(client), "latest", revision(client))]
            for number, (first, target, last) in enumerate(points):
                arguments = restoring(directory, target, tmp_path / str(number))
                with subprocess.Popen([MARTLETUTL, "backup", *arguments]) as interrupted:
                    wait_until(lambda: os.path.exists(f"{arguments[5]}/restore.tmp") or interrupted.poll() is not None, interval=0.001)
                    interrupted.kill()
                [drilled] = backup("drill", directory, "--to", target)
                if not os.path.exists(f"{arguments[5]}/member"):
                    [repeated] = backup(*arguments)
                    # The member continues to write snapshots of the latest revision, which have later times.
                    assert repeated == drilled or target == "latest" and {**repeated, "time": drilled["time"]} == drilled
                # The time of an entry is that of its round, which may have begun before the writes in progress.
                assert first <= drilled["revision"] <= last + (len(writers) if first != target else 0)
                with Server(data=arguments[5]) as restored, restored.client() as reader:
                    assert reader.call("KV/Range", **ALL_KEYS)["kvs"] == client.call("KV/Range", revision=drilled["revision"], **ALL_KEYS)["kvs"]
                    assert revision(reader) > revision(client)
                    assert "compacted" in reader.rejection("KV/Range", key=b"k", revision=revision(client))
    assert len(backup("list", directory)) == backup("verify", directory)[0]["series"] > 1


def test_the_command_receives_all_files_and_damage_is_found(tmp_path):
    command, remote = tmp_path / "upload", tmp_path / "remote"
    command.write_text(f'#!/bin/sh\ntest -d {remote} && install -D "$1" "{remote}/$2"\n')
    command.chmod(0o700)
    with Server(flags=["--backup-dir", tmp_path / "local", "--backup-interval", "100ms", "--backup-command", command]) as server:
        assert wait_until(lambda: server.metric("martlet_backup_failures_total") > 1)
        assert server.metric("martlet_backup_last_success") == 0 and any("exit status 1" in record.get("error", "") for record in log_records(server.log))
        remote.mkdir()
        with server.client() as client:
            for number in range(4):
                wait_for_backup(server)
                client.call("KV/Compact", revision=client.call("KV/Put", key=b"k%d" % number)["header"]["revision"])
        assert server.stop() == 0
    assert backup("drill", remote)[0]["keys"] == 4
    for path in [file for file in remote.glob("*/*") if file.stem in ("00000000", "00000002")]:
        intact = path.read_bytes()
        for damage in (lambda: path.write_bytes(intact[:30] + bytes([intact[30] ^ 1]) + intact[31:]), path.unlink):
            damage()
            assert [run(MARTLETUTL, "backup", verb, remote)[0] for verb in ("verify", "drill")] == [1, 1], path
        path.write_bytes(intact)
    for target in ("2020-01-01T00:00:00Z", "2026-02-30T00:00:00Z", "yesterday", "99"):
        assert run(MARTLETUTL, "backup", *restoring(remote, target, tmp_path / "new"))[0] == 1 and not (tmp_path / "new" / "member").exists()


def test_backups_leave_space_for_the_member(tmp_path):
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=16m", "small", tmp_path], check=True)
    with Server(flags=["--backup-dir", tmp_path, "--backup-interval", "100ms"]) as server, server.client() as client:
        for _ in range(20):
            wait_until(lambda: server.metric("martlet_backup_revision") == revision(client) or server.metric("martlet_backup_failures_total"))
            client.call("KV/Put", key=b"k", value=bytes(1 << 20))
        assert any("must keep 4194304 bytes free" in record.get("error", "") for record in log_records(server.log))
        assert shutil.disk_usage(tmp_path).free > 3 << 20
    subprocess.run(["umount", tmp_path], check=True)


def test_a_follower_that_receives_a_snapshot(tmp_path):
    with Cluster(["martlet"] * 3, Settings(snapshot_count=50, catchup=10)) as cluster:
        follower = cluster.followers()[0]
        follower.stop()
        cluster.fill(300, b"before")
        follower.extra = ["--backup-dir", str(tmp_path), "--backup-interval", "100ms"]
        follower.start()
        cluster.fill(100, b"after")
        wait_for_backup(follower)
        assert follower.received_snapshot()
        assert backup("drill", tmp_path)[0]["keys"] == cluster.call("KV/Range", count_only=True, **ALL_KEYS)["count"]
