"""Kills a server repeatedly under load, and checks that it loses no acknowledged write."""
import ctypes
import fcntl
import os
import random
import signal
import sys
import time

from support.bolt import BoltFile, Damaged
from support.follower import Follower
from support.ledger import Ledger, Writer
from support.servers import Server

WRITES, WRITERS = 500, 16
SEED = int(os.environ.get("SEED", "1"))
IN_MODIFY, IN_MOVED_TO = 0x2, 0x80  # <sys/inotify.h>


def kill_at_event(process, events):
    """Lets the kernel kill a process in the system call that causes one of the `events`, {path: inotify mask}, and waits for its end. A test that
    polls the files misses most moments that last only as long as a sync."""
    libc = ctypes.CDLL(None)
    with open(libc.inotify_init1(os.O_CLOEXEC), "rb", buffering=0) as notifications:
        fcntl.fcntl(notifications, fcntl.F_SETOWN, process.pid)
        fcntl.fcntl(notifications, fcntl.F_SETSIG, signal.SIGKILL)
        fcntl.fcntl(notifications, fcntl.F_SETFL, os.O_ASYNC)
        for path, mask in events.items():
            assert libc.inotify_add_watch(notifications.fileno(), os.fsencode(path), mask) >= 0, path
        process.wait(120)


class Trial:
    """A server that is killed repeatedly, and the state that it must have afterwards."""

    def __init__(self, server, seed):
        self.server, self.ledger, self.random = server, Ledger(), random.Random(seed)
        self.kills, self.hashes, self.errors, self.smallest = 0, [], [], sys.maxsize
        self.follower = Follower()

    def read_hash(self, client):
        """Records HashKV at the current revision."""
        revision = client.call("Maintenance/Status")["header"]["revision"]
        response = client.call("Maintenance/HashKV", revision=revision)
        self.hashes.append((revision, response.get("compact_revision", 0), response["hash"]))

    def round(self, moment, end=Server.kill):
        """Writes under load, kills the server at the given moment, restarts and checks it. Returns evidence that the kill happened during
        the moment, or an empty string."""
        self.hashes, seed = [], self.random.randrange(1 << 30)
        with self.server.client() as client:
            self.read_hash(client)
            if moment.followed:
                self.follower.follow(self.server)
            writers = [Writer(self.server, self.ledger, number, seed, moment.sizes) for number in range(WRITERS)]
            for writer in writers:
                writer.start()
            while len(self.ledger.recent) < WRITES and self.server.alive() and any(writer.is_alive() for writer in writers):
                time.sleep(0.005)
            self.read_hash(client)
            has_killed = moment.wait(self, client)
            if self.server.process.poll() != (-signal.SIGKILL if has_killed else None):
                self.errors.append(f"the server stopped by itself: {self.server.log_tail(500)}")
            end(self.server)
        acknowledged = len(self.ledger.recent)
        for writer in writers:
            writer.running = False
            writer.join(30)
        if moment.followed:
            self.follower.stop()
        self.errors += [writer.failure for writer in writers if writer.failure]
        self.smallest, self.kills = min(self.smallest, acknowledged), self.kills + 1
        return self.check_after_restart(moment)

    def check_after_restart(self, moment):
        path = self.server.path("snap", "db")
        try:
            BoltFile(path).check()
            evidence = moment.evidence(self.server)
        except Damaged as error:
            self.errors.append(f"db file: {error}")
            evidence = ""
        self.server.start()
        with self.server.client() as client:
            if moment.followed:
                self.follower.check(self.server, self.ledger.recent)
            self.errors += self.ledger.check(client)
            for revision, compacted, value in self.hashes:
                try:
                    response = client.call("Maintenance/HashKV", revision=revision)
                except RuntimeError as error:
                    if "compacted" not in str(error):
                        raise
                    continue
                if response.get("compact_revision", 0) == compacted and response["hash"] != value:
                    self.errors.append(f"HashKV at {revision} changed from {value} to {response['hash']}")
        return evidence


class AnyMoment:
    name, sizes, followed = "random moment", (0, 30, 200, 2000), True

    def wait(self, trial, _):
        time.sleep(trial.random.uniform(0, 0.25))

    def evidence(self, _):
        return "any"
