"""Pauses members (SIGSTOP), fills their disks, and delays and loses their packets while a recorded load runs."""
import os
import random
import shutil
import time

from support.checks import check
from support.cluster import Cluster, Settings, kinds
from support.load import Load
from support.network import SmallDisk
from support.proxy import Proxied
from support.servers import Server, wait_until

SEED, ROUNDS = os.environ.get("SEED", "1"), int(os.environ.get("ROUNDS", "1"))
DISK = 200  # megabytes: two log segments and some space for the store


def test_paused_members() -> None:
    """Pauses members. After they continue, no read may be stale, and no lease may expire early."""
    chance = random.Random(f"{SEED}/pauses")
    with Cluster(kinds(3)) as cluster:
        load = Load(cluster, f"{SEED}/pauses").start()
        stuck = changed = 0
        for turn in range(4 * ROUNDS):
            load.advance(100)
            leader = cluster.leader()
            victim = leader if turn % 2 == 0 else chance.choice(cluster.followers())
            victim.pause()
            end = time.monotonic() + chance.choice([0.2, 1, 3])
            if turn < 2:
                end = time.monotonic() + 3  # long enough for an election
            time.sleep(max(0, end - time.monotonic()))
            stuck += not load.advance(30)
            victim.resume()
            changed += victim is leader and cluster.leader() is not leader
        check("pauses: writes continue while a member is paused", not stuck, f"no writes during {stuck} pauses")
        check("pauses: a paused leader is replaced", changed)
        load.finish("pauses", 200)


def test_full_disk() -> None:
    """Fills a member's disk. It must stop without acknowledging lost writes, and start again when there is free space."""
    disks: list = []
    with Cluster(kinds(3)) as cluster:
        try:
            fill_disks(cluster, disks)
        finally:
            for disk in disks:
                disk.close()


def test_small_disk(tmp_path) -> None:
    """Docker's /dev/shm has 64 MiB, which leaves 3 MB beside a log segment. That is enough for etcd."""
    disk = SmallDisk(str(tmp_path / "disk"), 64)
    try:
        with Server(data=os.path.join(disk.folder, "data")) as server:
            with server.client() as client:
                for number in range(500):
                    client.call("KV/Put", key=b"%d" % number, value=bytes(1000))
            check("small disk: the member commits and stops", server.stop() == 0, server.log_tail())
    finally:
        disk.close()


def fill_disks(cluster: Cluster, disks: list) -> None:
    load = Load(cluster, f"{SEED}/disk", lessees=0, compact=False).start()
    for victim in (cluster.followers()[0], cluster.leader()):
        kind = "a follower" if victim is not cluster.leader() else "the leader"
        victim.end()
        disks.append(disk := SmallDisk(os.path.join(victim.folder, "disk"), DISK))
        victim.data = shutil.move(victim.data, os.path.join(disk.folder, "data"))
        victim.start()
        load.advance(100)
        disk.fill(leave=128 << 10)
        for part in range(50):  # the database file uses its free pages first, so the disk is not full at once
            if victim.up():
                load.fill(10, b"disk/%d/%d/" % (len(disks), part), 80_000)
        ended = wait_until(lambda: not victim.up(), 60)  # pylint: disable=cell-var-from-loop
        code = victim.process.poll()
        check(f"full disk of {kind}: it stops with an error", ended and code != 0, f"code {code}: {victim.log_tail(500)}")
        check(f"full disk of {kind}: the other members continue", load.advance(100), load.problems)
        disk.free()
        victim.start()
        check(f"full disk of {kind}: it starts again with free space", victim.up(), victim.log_tail(500))
    load.finish("full disk", 200)


def test_unreliable_network() -> None:
    """Connects members through proxies that delay data and close connections."""
    with Proxied() as network:
        cluster = Cluster(kinds(3), Settings(heartbeat=100, election=1000), network)
        network.conditions(0)
        with cluster:
            load = Load(cluster, f"{SEED}/network", timeout=5).start()
            for delay, jitter, loss in [(10, 10, 0), (40, 40, 0.02), (5, 100, 0.1)] * ROUNDS:
                network.conditions(delay, jitter, loss)
                check(f"a delay of {delay} to {delay + jitter} ms, {loss:.0%} lost: writes continue", load.advance(100, 40), load.problems)
            network.conditions(0)
            load.advance(100)
            load.finish("unreliable network", 200)
