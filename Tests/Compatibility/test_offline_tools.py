"""Compares `martletutl` with etcdutl 3.5.1, and starts members on the data directories that both programs restore."""
import gzip
import json
import os
import re
import shutil

import pytest

from support.bolt import BoltFile
from support.checks import check
from support.cluster import Cluster, each
from support.messages import decode, encode
from support.servers import ETCD, ETCDCTLS, ETCDUTL, GOLDEN, MARTLETUTL, SERVER, Server, run

TOOLS = {"etcdutl": ETCDUTL, "martletutl": MARTLETUTL}
KEYS = 300


@pytest.fixture(scope="module")
def snapshot(tmp_path_factory) -> str:
    """A snapshot of a real etcd 3.5.1 with overwritten and deleted keys."""
    path = str(tmp_path_factory.mktemp("snapshot") / "snapshot.db")
    with Server(ETCD) as server, server.client() as client:
        for number in range(KEYS + 10):
            client.call("KV/Put", key=b"key%d" % (number % (KEYS + 5)), value=b"%d" % number * 100)
        client.call("KV/DeleteRange", key=b"key0")
        client.call("KV/DeleteRange", key=b"key1", range_end=b"key10")
        client.call("KV/Put", key=b"key1", value=b"again")
        for number in range(5, 9):
            client.call("KV/DeleteRange", key=b"key30%d" % number)
        code, _, error = run(ETCDCTLS["3.5"], "--endpoints", server.endpoint, "snapshot", "save", path)
        assert code == 0, error
    return path


def live_keys(path: str) -> int:
    """Returns the number of keys that exist in a snapshot."""
    found = set()
    for key, value in BoltFile(path).contents()[b"key"].items():
        name = decode("mvccpb.KeyValue", value).get("key", b"")
        (found.discard if key.endswith(b"t") and len(key) == 18 else found.add)(name)
    return len(found)


def test_status(snapshot: str) -> None:  # pylint: disable=redefined-outer-name
    """etcdutl 3.6 prints the storage version and counts only existing keys, but 3.5 counts all records of all buckets."""
    keys = str(live_keys(snapshot))
    for words in (["-w", "simple"], ["-w", "fields"], ["-w=table"], ["--write-out=json"]):
        old, new = (run(tool, "snapshot", "status", snapshot, *words) for tool in (ETCDUTL, MARTLETUTL))
        records = str(json.loads(run(ETCDUTL, "snapshot", "status", snapshot, "-w", "json")[1])["totalKey"])
        expected = re.sub(rf"\b{records}\b", keys.rjust(len(records)) if "table" in words[0] else keys, old[1])
        actual = new[1]
        if words[-1] == "simple":
            actual = actual.replace(", \n", "\n")
        elif words[-1] == "fields":
            actual = actual.replace('"Version" : \n', "")
        elif "table" in words[0]:
            actual = re.sub(r"(\+-{9}|\| VERSION |\| {9})(?=[+|]$)", "", actual, flags=re.M)
        else:
            actual = actual.replace(',"version":""', "")
        check(f"snapshot status {' '.join(words)}", new[0] == 0 and actual == expected, f"{new} instead of {old}")
    before = run(MARTLETUTL, "--write-out", "json", "snapshot", "status", snapshot)
    check("the output format can precede the command", before == run(MARTLETUTL, "snapshot", "status", snapshot, "-w", "json"), before)


def test_golden_snapshot(tmp_path) -> None:
    """The expected output comes from etcdutl and etcd 3.6.14."""
    path = str(tmp_path / "golden.db")
    with gzip.open(os.path.join(GOLDEN, "3.6.14", "snapshot.db.gz")) as source, open(path, "wb") as target:
        shutil.copyfileobj(source, target)
    with open(os.path.join(GOLDEN, "3.6.14", "snapshot-status.json"), encoding="utf-8") as file:
        expected = file.read().strip()
    status = run(MARTLETUTL, "snapshot", "status", path, "-w", "json")
    check("the status equals that of etcdutl 3.6.14", status[1].strip() == expected, status)
    with open(os.path.join(GOLDEN, "3.6.14", "hashkv.json"), encoding="utf-8") as file:
        member = json.load(file)[0]["HashKV"]
    code, output, error = run(MARTLETUTL, "hashkv", path, "-w", "json")
    found = json.loads(output) if code == 0 else error
    wanted = {"hash": member["hash"], "hashRevision": member["hash_revision"], "compactRevision": member["compact_revision"]}
    check("the hash equals that of the member", found == wanted, found)
    with open(path, "r+b") as file:
        file.truncate(os.path.getsize(path) - 32)
    code, _, error = run(MARTLETUTL, "snapshot", "restore", path, "--data-dir", str(tmp_path / "data"))
    check("a file without a hash is rejected", code == 1 and "Error: snapshot missing hash but --skip-hash-check=false" in error, error)
    code, _, error = run(MARTLETUTL, "snapshot", "restore", path, "--data-dir", str(tmp_path / "data"), "--skip-hash-check=true")
    check("--skip-hash-check accepts it", code == 0, error)


def last_line(text: str) -> str:
    """Returns the last line without the compared URLs, which etcd 3.5 and 3.6 format differently."""
    return re.sub(r" \((resolved urls|\").*\)$", "", text.strip().split("\n")[-1])


def test_errors(snapshot: str, tmp_path) -> None:  # pylint: disable=redefined-outer-name
    """The last line on the error stream and the exit code equal those of etcdutl."""
    (tmp_path / "used" / "member").mkdir(parents=True)
    used, new = str(tmp_path / "used"), str(tmp_path / "new")
    commands = [
        ["snapshot", "status"], ["snapshot", "status", "/missing"], ["snapshot", "status", snapshot, "-w", "protobuf"], ["snapshot", "status", snapshot, "-w", "x"],
        ["snapshot", "restore", "--data-dir", new], ["snapshot", "restore", "/missing", "--data-dir", new],
        ["snapshot", "restore", snapshot, "--data-dir", used], ["snapshot", "restore", snapshot, "--data-dir", new, "--wal-dir", used],
        ["snapshot", "restore", snapshot, "--data-dir", new, "--name", "x"],
        ["snapshot", "restore", snapshot, "--data-dir", new, "--initial-cluster", "default=http://127.0.0.1:1"],
        ["snapshot", "restore", snapshot, "--data-dir", new, "--initial-advertise-peer-urls", "x"], ["defrag"],
    ]
    for words in commands:
        (old_code, _, old), (code, _, error) = run(ETCDUTL, *words), run(MARTLETUTL, *words)
        shutil.rmtree(new, ignore_errors=True)
        equal = (code, last_line(error)) == (old_code, last_line(old))
        check(" ".join(words).replace(snapshot, "FILE").replace(str(tmp_path), ""), equal, f"{code} {error[-300:]} instead of {old_code} {old[-300:]}")


def test_link(tmp_path) -> None:
    """The program also works through a link named etcdutl."""
    link = tmp_path / "etcdutl"
    link.symlink_to(MARTLETUTL)
    code, output, _ = run(str(link), "version")
    check("version", code == 0 and re.match(r"etcdutl version: 3\.\d+\.\d+\nAPI version: 3\.\d+\n", output), output)
    for shell in ("bash", "zsh", "fish"):
        code, output, error = run(str(link), "completion", shell)
        check(f"completion {shell}", code == 0 and "etcdutl" in output and "martletutl" not in output, error or output[:300])


def restore(cluster: Cluster, tool: str, path: str, *flags: str) -> None:
    """Creates the data directories of all members."""
    for member in cluster.members:
        member.token = "restored"
        code, _, error = run(tool, "snapshot", "restore", path, "--data-dir", member.data, "--name", member.name, "--initial-cluster", member.initial,
                             "--initial-cluster-token", member.token, "--initial-advertise-peer-urls", member.peer_url, *flags)
        assert code == 0, error


@pytest.mark.parametrize("tool", ["etcdutl", "martletutl"])
@pytest.mark.parametrize("program", ["etcd", "martlet"])
@pytest.mark.parametrize("count", [1, 3])
def test_restored(snapshot: str, tool: str, program: str, count: int) -> None:  # pylint: disable=redefined-outer-name
    cluster = Cluster([program] * count)
    try:
        restore(cluster, TOOLS[tool], snapshot)
        cluster.start()
        name = f"{count} {program} by {tool}"
        found = cluster.call("KV/Range", key=b"\0", range_end=b"\0", count_only=True)["count"]
        check(f"{name}: all keys exist", found == live_keys(snapshot), found)
        cluster.call("KV/Put", key=b"new", value=b"1")
        listed = {member["name"].decode() for member in cluster.call("Cluster/MemberList")["members"]}
        check(f"{name}: the member list contains the new members", listed == {member.name for member in cluster.members}, listed)
        check(f"{name}: all members have the same data", not (problem := cluster.inconsistency()), problem)
    finally:
        cluster.close()


def test_parent_components_in_directories(snapshot: str, tmp_path) -> None:  # pylint: disable=redefined-outer-name
    """etcd removes `..` from the text of a path, whereas the system follows the link before it."""
    (tmp_path / "volume" / "inner").mkdir(parents=True)
    (tmp_path / "link").symlink_to(tmp_path / "volume" / "inner")
    (tmp_path / "data").mkdir()
    data = f"{tmp_path}/link/../data"
    with Server(ETCD, data=data) as server, server.client() as client:
        client.call("KV/Put", key=b"k")
    with Server(data=data) as server, server.client() as client:
        check("Martlet finds the data of etcd", client.call("KV/Range", key=b"k").get("kvs"))
    data, flags = f"{tmp_path}/restored", ["--wal-dir", f"{tmp_path}/restored/member/../wal"]
    code, _, error = run(TOOLS["martletutl"], "snapshot", "restore", snapshot, "--data-dir", data, *flags)
    assert code == 0, error
    with Server(flags=flags, data=data) as server, server.client() as client:
        check("the restored keys exist", client.call("KV/Range", key=b"\0", range_end=b"\0", count_only=True)["count"] == live_keys(snapshot))


@pytest.mark.parametrize("tool", ["etcdutl", "martletutl"])
def test_restored_without_wal_dir(snapshot: str, tool: str, tmp_path) -> None:  # pylint: disable=redefined-outer-name
    """As in etcd, the flags of the server then determine the cluster. A log that is lost later is not replaced."""
    data, flags = str(tmp_path / "data"), ["--wal-dir", str(tmp_path / "wal")]
    assert run(TOOLS[tool], "snapshot", "restore", snapshot, "--data-dir", data)[0] == 0
    with Server(ETCD) as server, server.client() as client:
        expected = client.call("Cluster/MemberList")
    with Server(flags=flags, data=data) as server, server.client() as client:
        found = client.call("Cluster/MemberList")
        check("the flags determine the cluster", (found["header"]["cluster_id"], found["members"]) == (expected["header"]["cluster_id"], expected["members"]), found)
        client.call("KV/Put", key=b"new", value=b"1")
        server.kill()
        server.start()
        count = client.call("KV/Range", key=b"\0", range_end=b"\0", count_only=True)["count"]
        check("restored and new keys exist after a restart", count == live_keys(snapshot) + 1, count)
        server.stop()
        shutil.rmtree(flags[1])
        with pytest.raises(RuntimeError, match="no WAL"):
            server.start()


def test_start_after_an_interrupted_restore(snapshot: str, tmp_path) -> None:  # pylint: disable=redefined-outer-name
    """Scripts skip the restore if the directory is not empty."""
    data = tmp_path / "data"
    (data / "restore.tmp" / "member" / "snap").mkdir(parents=True)
    with pytest.raises(RuntimeError, match="restore of .* is incomplete"), Server(data=str(data)):
        pass
    assert run(MARTLETUTL, "snapshot", "restore", snapshot, "--data-dir", data)[0] == 0
    with Server(data=str(data)) as server, server.client() as client:
        count = client.call("KV/Range", key=b"\0", range_end=b"\0", count_only=True)["count"]
        check("the restore can be repeated", count == live_keys(snapshot), count)


def test_a_restore_follows_no_link(snapshot: str, tmp_path) -> None:  # pylint: disable=redefined-outer-name
    other, data = tmp_path / "other", tmp_path / "data"
    assert run(MARTLETUTL, "snapshot", "restore", snapshot, "--data-dir", other)[0] == 0
    data.mkdir()
    (data / "restore.tmp").symlink_to(other)
    assert run(MARTLETUTL, "snapshot", "restore", snapshot, "--data-dir", data)[0] == 0
    assert [os.listdir(other), os.listdir(data)] == [["member"], ["member"]]


@pytest.mark.parametrize("is_restored", [False, True])
def test_wal_dir_on_its_own_volume(snapshot: str, is_restored: bool, tmp_path) -> None:  # pylint: disable=redefined-outer-name
    """The directory is a link, and contains `lost+found`."""
    data, volume, link = str(tmp_path / "data"), tmp_path / "volume", tmp_path / "wal"
    (volume / "lost+found").mkdir(parents=True)
    link.symlink_to(volume)
    if is_restored:
        assert run(MARTLETUTL, "snapshot", "restore", snapshot, "--data-dir", data)[0] == 0
    with Server(flags=["--wal-dir", str(link)], data=data) as server, server.client() as client:
        client.call("KV/Put", key=b"new", value=b"1")
        server.kill()
        server.start()
        count = client.call("KV/Range", key=b"\0", range_end=b"\0", count_only=True)["count"]
        check("the keys exist after a restart", count == 1 + (live_keys(snapshot) if is_restored else 0), count)
    names = sorted(name for name in os.listdir(volume) if not re.fullmatch(r"\d\.tmp", name))
    check("the log is on the volume", names == ["0000000000000000-0000000000000000.wal", "lost+found"], names)


@pytest.mark.parametrize("count", [1, 3])
def test_increased_revision(snapshot: str, count: int) -> None:  # pylint: disable=redefined-outer-name
    """Clients that cached a later state of the lost cluster learn that their revision was compacted."""
    status = json.loads(run(MARTLETUTL, "snapshot", "status", snapshot, "-w", "json")[1])
    revision = status["revision"] + 1_000_000
    cluster = Cluster(["martlet"] * count)
    try:
        restore(cluster, MARTLETUTL, snapshot, "--bump-revision", "1000000", "--mark-compacted")
        cluster.start()
        for member, client in each(cluster.members):
            found = client.call("KV/Range", key=b"key1")
            check(f"{member.name}: the revision has increased", found["header"]["revision"] == revision, found["header"])
            check(f"{member.name}: the keys exist", found["kvs"][0]["value"] == b"again", found)
            old = client.rejection("KV/Range", key=b"key1", revision=status["revision"])
            check(f"{member.name}: the old revision is compacted", "required revision has been compacted" in old, old)
            request = encode("etcdserverpb.WatchRequest", {"create_request": {"key": b"key", "range_end": b"kez", "start_revision": status["revision"] + 50}})
            call = client.channel.stream_stream("/etcdserverpb.Watch/Watch")(iter([request]), timeout=10)
            watch = [decode("etcdserverpb.WatchResponse", next(call)) for _ in range(2)]
            call.cancel()
            check(f"{member.name}: a watch from an old revision is canceled", watch[1].get("canceled") and watch[1].get("compact_revision") == revision, watch)
        cluster.call("KV/Put", key=b"new", value=b"1")
        check("all members have the same data", not (problem := cluster.inconsistency()), problem)
    finally:
        cluster.close()


def test_stopped_member(tmp_path) -> None:
    """Defragments and migrates the files of a stopped Martlet, which a real etcd then opens."""
    with Server(SERVER) as server:
        with server.client() as client:
            for number in range(2000):
                client.call("KV/Put", key=b"k%d" % (number % 20), value=b"v" * 2000)
            revision = client.call("KV/Range", key=b"k1")["header"]["revision"]
            client.call("KV/Compact", revision=revision, physical=True)
            expected = client.call("Maintenance/HashKV")["hash"]
        code, _, error = run(MARTLETUTL, "defrag", "--data-dir", server.data)
        check("a running member is not defragmented", code == 1 and "in use" in error, error)
        server.stop()
        path = server.path("snap", "db")
        before = os.path.getsize(path)
        code, _, error = run(MARTLETUTL, "defrag", "--data-dir", server.data)
        check("defrag returns free space", code == 0 and os.path.getsize(path) < before / 4, f"{os.path.getsize(path)} of {before} bytes: {error}")
        code, output, error = run(MARTLETUTL, "hashkv", path, "-w", "json")
        check("the data is unchanged", code == 0 and json.loads(output)["hash"] == expected, output + error)
        code, _, error = run(MARTLETUTL, "migrate", "--data-dir", server.data, "--target-version", "3.6")
        check("migrate to the same version", code == 0 and "storage version up-to-date\t{\"storage-version\": \"3.6\"}" in error, error)
        code, _, error = run(MARTLETUTL, "migrate", "--data-dir", server.data, "--target-version", "3.5")
        status = json.loads(run(MARTLETUTL, "snapshot", "status", path, "-w", "json")[1])
        check("migrate to 3.5 removes the storage version", code == 0 and status["version"] == "", error)
        run(MARTLETUTL, "migrate", "--data-dir", server.data, "--target-version", "3.9", "--force")
        code, _, error = run(MARTLETUTL, "migrate", "--data-dir", server.data, "--target-version", "3.5")
        check("an unknown version prevents a downgrade", code == 1 and "is not supported" in error, error)
        code, _, error = run(MARTLETUTL, "migrate", "--data-dir", server.data, "--target-version", "3.5", "--force")
        status = json.loads(run(MARTLETUTL, "snapshot", "status", path, "-w", "json")[1])
        check("--force removes the storage version", code == 0 and status["version"] == "" and "forcefully cleared storage version" in error, error)
        server.start()
        with server.client() as client:
            check("the member starts again", client.call("KV/Range", key=b"k1")["kvs"][0]["value"] == b"v" * 2000)
