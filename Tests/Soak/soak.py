"""Runs a load like that of Kubernetes on the release build of Martlet.

  soak.py                          run for ten minutes
  soak.py --seconds 60             run for a minute
  soak.py --members 3              run a cluster
  soak.py --write docs/soak.md     also append a row to the table in that file

Optimistic transactions create, update and delete objects of several resources, some of which have 1 MB. Events have leases that expire. Old revisions
are compacted every few seconds. A watch cache for each resource is compared with the store at every bookmark and at the end.

During the first 40 % of the time, a single member is repeatedly stopped, alternately with SIGTERM and SIGKILL, and watches resume from the last revision
they received. During the rest it runs without interruption, and its memory and number of file descriptors must not grow.

In a cluster, one member is restarted every minute until the end, in half of the cases as the leader, and its clients continue at another member. The last
member is never restarted, because that would hide a leak."""
import argparse
import datetime
import itertools
import os
import signal
import statistics
import subprocess
import sys
import time

ROOT = os.path.realpath(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", ".."))
sys.path.insert(0, os.path.join(ROOT, "Tests", "Compatibility"))

from figures import Sampler, slope  # noqa: E402
from objects import Cache, Caller, Rejected, Tally, Unavailable, Writer  # noqa: E402
from support.checks import check, finish, note  # noqa: E402
from support.cluster import Cluster, Settings  # noqa: E402
from support.servers import SERVER  # noqa: E402

# (prefix, objects per namespace, sizes in bytes, writes per second, TTL in seconds)
RESOURCES = [
    (b"/registry/pods/", 60, [1000, 2000, 4000], 40, 0), (b"/registry/leases/", 20, [300], 60, 0),
    (b"/registry/configmaps/", 4, [500, 20_000, 200_000, 1_000_000], 3, 0), (b"/registry/events/", 200, [600], 40, 10)]
RESTART_FRACTION = 0.4  # fraction of the duration during which a single member is restarted
RESTART_EVERY, CLUSTER_RESTART_EVERY = 20.0, 60.0  # seconds between two restarts
COMPACT_EVERY, COMPACT_BEHIND = 3.0, 12.0  # seconds
MEMORY_GROWTH = 0.25  # permitted growth of anonymous memory after the restarts, as a fraction of its mean
MEMORY_SLACK = 24 << 20  # growth in bytes that is always permitted
DESCRIPTOR_SPREAD = 4


class Soak:
    def __init__(self, cluster: Cluster, seconds: float, seed: int) -> None:
        self.cluster, self.seconds, self.tally = cluster, seconds, Tally()
        members = cluster.members
        self.restart_every, self.restart_until = (CLUSTER_RESTART_EVERY, seconds) if len(members) > 1 else (RESTART_EVERY, seconds * RESTART_FRACTION)
        # A client uses the first member in its list that it can reach.
        endpoints = itertools.cycle("ipv4:" + ",".join(member.endpoint for member in members[first:] + members[:first]) for first in range(len(members)))
        self.caller = Caller(next(endpoints))
        self.writers = [Writer(next(endpoints), self.tally, prefix, count, sizes, rate, f"{seed}/{prefix!r}/{number}", ttl)
                        for prefix, count, sizes, rate, ttl in RESOURCES for number in range(2)]
        # Watches use only members that are restarted. Otherwise, all of them would soon remain at the last member.
        restarted = members[:-1] or members
        self.caches = [Cache("ipv4:" + ",".join(member.endpoint for member in restarted), self.tally, prefix) for prefix, *_ in RESOURCES]
        self.sampler = Sampler(lambda: members[-1].process.pid)
        self.plan = itertools.cycle(itertools.product((True, False), (signal.SIGTERM, signal.SIGKILL), restarted))
        self.heads: list = []  # (time, revision)
        self.restarts = 0
        self.longest_restart = 0.0

    def run(self) -> None:
        for thread in [*self.caches, *self.writers, self.sampler]:
            thread.start()
        began = time.monotonic()
        next_restart, next_compaction, next_progress = began + self.restart_every, began + COMPACT_EVERY, began
        while (now := time.monotonic()) < began + self.seconds:
            if now >= next_progress:
                next_progress = now + 0.7
                for cache in self.caches:
                    cache.request_progress()
            if now >= next_compaction:
                next_compaction = now + COMPACT_EVERY
                self.compact(now)
            if now >= next_restart and now < began + self.restart_until:
                next_restart = now + self.restart_every
                self.restart()
            if self.cluster.up() != self.cluster.members:
                self.tally.fail(f"a member stopped by itself: {self.cluster.tails()}")
                return
            time.sleep(0.05)
        self.settle()

    def compact(self, now: float) -> None:
        """Compacts as Kubernetes does: a transaction on a reserved key, then a compaction to the revision that was current some time ago."""
        try:
            response = self.caller.call("KV/Txn", compare=[{"target": 0, "result": 1, "key": b"compact_rev_key", "version": 0}],
                                     success=[{"request_put": {"key": b"compact_rev_key", "value": b"%d" % int(now)}}],
                                     failure=[{"request_put": {"key": b"compact_rev_key", "value": b"0"}}])
            self.heads.append((now, response["header"]["revision"]))
            old = [head for at, head in self.heads if at <= now - COMPACT_BEHIND]
            if old:
                self.caller.call("KV/Compact", revision=old[-1])
                self.heads = [(at, head) for at, head in self.heads if head > old[-1]]
                self.tally.add("compactions")
        except Unavailable:
            pass
        except Rejected as error:
            if "compacted" not in str(error):  # the response to an earlier compaction was lost when the server was killed
                self.tally.fail(str(error))

    def restart(self) -> None:
        as_leader, kind, member = next(self.plan)
        self.cluster.move_leader(member if as_leader else self.cluster.members[-1])
        began = time.monotonic()
        member.process.send_signal(kind)
        code = member.process.wait(30)
        if kind == signal.SIGTERM and code not in (0, -signal.SIGTERM):
            self.tally.fail(f"SIGTERM: exit code {code}: {member.log_tail()}")
        stopped = time.monotonic()
        member.start()
        note(f"{kind.name} for the {'leader' if as_leader else 'member'} {member.name}: stopped in {stopped - began:.1f} s, ready {time.monotonic() - stopped:.1f} s later")
        self.restarts += 1
        self.longest_restart = max(self.longest_restart, time.monotonic() - began)

    def settle(self) -> None:
        """Stops the writers. Afterwards every cache must become equal to the store."""
        for writer in self.writers:
            writer.running = False
        for writer in self.writers:
            writer.join(20)
        time.sleep(1)
        for cache in self.caches:
            head = self.caller.call("KV/Range", key=b"compact_rev_key")["header"]["revision"]
            until = time.monotonic() + 30
            while cache.revision < head and time.monotonic() < until:
                cache.request_progress()
                time.sleep(0.1)
            cache.running = False
            if cache.call:
                cache.call.cancel()
            cache.join(20)
            if cache.revision < head:
                self.tally.fail(f"cache of {cache.prefix!r}: reached {cache.revision} instead of {head} within 30 s after the end")
            elif cache.compare(cache.revision, values=True):
                self.tally.add("caches equal at the end")
        self.sampler.running = False
        if problem := self.cluster.inconsistency():
            self.tally.fail(problem)


def check_results(soak: Soak) -> dict:
    counts, restarts = soak.tally.counts, soak.restarts
    # The last member of a cluster receives more clients until each of the others has been restarted.
    others = len(soak.cluster.members) - 1
    life = soak.sampler.last_life(min(60, soak.seconds * 0.1) + min(others * soak.restart_every, soak.seconds / 2))
    minutes = [life[start:start + 60] for start in range(0, max(1, len(life) - 50), 60)]
    note("MiB in each minute: " + " ".join(f"{statistics.median(sample.anonymous for sample in minute) / 2**20:.0f}" for minute in minutes))
    span = life[-1].seconds - life[0].seconds
    memory = [(sample.seconds, sample.anonymous) for sample in life]
    mean = sum(value for _, value in memory) / len(memory)
    growth = slope(memory) * span
    # The restart of another member closes its connections for a moment, and opens up to eight others, which end after 20 idle seconds.
    descriptors = [statistics.median_low(sample.descriptors for sample in minute) for minute in minutes] if others else [sample.descriptors for sample in life]
    check(f"no missing, repeated or incorrect event among {counts.get('events', 0)} events", not soak.tally.errors, "\n       ".join(soak.tally.errors[:6]))
    check(f"each cache equals the store at {counts.get('bookmarks compared', 0)} bookmarks and at the end",
          counts.get("caches equal at the end") == len(RESOURCES) and counts.get("bookmarks compared", 0) > soak.seconds / 5, counts)
    check(f"{restarts} restarts, the longest {soak.longest_restart:.1f} s; watches continue without a new list",
          counts.get("caches filled by a list") == len(RESOURCES) and (restarts or soak.restart_until <= soak.restart_every), counts)
    check(f"anonymous memory does not grow: {mean / 2**20:.0f} MiB, {growth / 2**20:+.1f} MiB in {span:.0f} s ({growth / 2**20 / max(span, 1) * 60:+.2f} MiB per minute)",
          growth <= max(MEMORY_SLACK, MEMORY_GROWTH * mean), f"from {memory[0][1] >> 20} to {memory[-1][1] >> 20} MiB")
    check(f"the number of file descriptors does not grow: {min(descriptors)} to {max(descriptors)}", max(descriptors) - min(descriptors) <= DESCRIPTOR_SPREAD, descriptors)
    check("all kinds of operations were performed", all(counts.get(name) for name in ("compactions", "leases granted", "successful transactions", "objects listed")), counts)
    for name, count in sorted(counts.items()):
        note(f"{count:9} {name}")
    return {"members": len(soak.cluster.members), "events": counts.get("events", 0), "writes": counts.get("successful transactions", 0), "bookmarks": counts.get("bookmarks compared", 0),
            "compactions": counts.get("compactions", 0), "restarts": restarts, "longest": soak.longest_restart, "mean": mean / 2**20,
            "growth": growth / 2**20 / max(span, 1) * 60, "descriptors": f"{min(descriptors)}-{max(descriptors)}", "errors": len(soak.tally.errors)}


def write(path: str, seconds: float, row: dict) -> None:
    commit = subprocess.run(["git", "rev-parse", "--short=12", "HEAD"], cwd=ROOT, capture_output=True, text=True, check=False).stdout.strip()
    with open(path, "a", encoding="utf-8") as file:
        file.write(f"| {datetime.date.today()} | {commit} | {row['members']} | {seconds:.0f} s | {row['writes']} | {row['events']} | {row['bookmarks']} | {row['compactions']} | "
                   f"{row['restarts']} ({row['longest']:.1f} s) | {row['errors']} | {row['mean']:.0f} MiB | {row['growth']:+.2f} MiB | {row['descriptors']} |\n")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=600)
    parser.add_argument("--members", type=int, choices=(1, 3, 5), default=1)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--write", metavar="FILE")
    arguments = parser.parse_args()
    note(f"{SERVER}, {arguments.seconds:.0f} s, seed {arguments.seed}")
    with Cluster(["martlet"] * arguments.members, Settings(heartbeat=100, election=1000)) as cluster:
        soak = Soak(cluster, arguments.seconds, arguments.seed)
        soak.run()
        row = check_results(soak)
    if arguments.write:
        write(arguments.write, arguments.seconds, row)
    finish()


if __name__ == "__main__":
    main()
