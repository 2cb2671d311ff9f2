"""Kills the server with SIGKILL at least 50 times, each time under many clients and after at least 500 acknowledged writes: at random moments, and at least
three times each during a file commit, a cut of the log segment, a compaction and a defragmentation.

The test finds these moments by watching the files, and verifies them with the contents of the files after the kill. After each kill, every
acknowledged write must exist, no revision may decrease, HashKV must be unchanged at earlier revisions, and the database file must pass the page check. A
watch of all keys continues across the kills. It must receive every acknowledged write once and in order, and nothing else."""
import glob
import json
import os
import threading
import time

import pytest

from support.bolt import BoltFile, main_revision
from support.checks import check, note
from support.kills import IN_MODIFY, IN_MOVED_TO, SEED, WRITES, AnyMoment, Trial, kill_at_event
from support.servers import Server
from support.wal import SEGMENT_BYTES, is_preallocated, last_entry, segments

EACH, TOTAL = 3, 50


class FileCommit:
    """Between the first page and the meta page of a commit."""
    name, sizes, followed = "file commit", (200, 2000, 20_000), True

    def wait(self, trial, _):
        path, quiet = trial.server.path("snap", "db"), time.monotonic()
        seen, end = os.stat(path).st_mtime_ns, time.monotonic() + 5
        while time.monotonic() < end:
            now = os.stat(path).st_mtime_ns
            if now != seen:
                if time.monotonic() - quiet > 0.03:
                    time.sleep(trial.random.choice([0, 0, 0.0003, 0.001]))
                    return
                seen, quiet = now, time.monotonic()

    def evidence(self, server):
        """Finds pages with a newer revision than the current tree. Their meta page was not written before the kill."""
        file = BoltFile(server.path("snap", "db"))
        newest = max((main_revision(key) or 0 for key in file.contents().get(b"key", {})), default=0)
        beyond = max((main_revision(key) or 0 for key, _ in file.leaves_out_of_tree()), default=0)
        return f"the tree ends at revision {newest}, pages outside it contain {beyond}" if beyond > newest else ""


class SegmentCut:
    """From the truncation of the full segment until the first entry of the next one. There is no watch, because receiving 64 MB per segment
    would take too long to detect this moment."""
    name, sizes, followed = "segment cut", (100,) * 8 + (1_000_000,), False

    def wait(self, trial, _):
        """Kills the server when it renames the next segment, and in every other round already when it writes the header. Returns that it has killed it."""
        folder = trial.server.path("wal")
        self.left_over = set(self.unnamed_segments(folder))
        prepared = glob.glob(os.path.join(folder, "*.tmp")) if trial.kills % 2 else []
        kill_at_event(trial.server.process, {folder: IN_MOVED_TO, **dict.fromkeys(prepared, IN_MODIFY)})
        return True

    @staticmethod
    def unnamed_segments(folder):
        """Yields (inode, name) of new segments that have a header, but still a temporary name."""
        for entry in os.scandir(folder):
            try:
                if entry.name.endswith(".tmp") and not is_preallocated(entry.path):
                    yield entry.inode(), entry.name
            except FileNotFoundError:
                continue

    def evidence(self, server):
        folder = server.path("wal")
        _, entries = last_entry(folder)
        if os.path.getsize(segments(folder)[-1]) == SEGMENT_BYTES and len(segments(folder)) > 1 and entries == 0:
            return f"{os.path.basename(segments(folder)[-1])} has no entry yet"
        if unfinished := set(self.unnamed_segments(folder)) - self.left_over:
            return f"{min(unfinished)[1]} has a header, but still a temporary name"
        return ""


class Compaction:
    """Between the stored revisions of a scheduled and of a finished compaction."""
    name, sizes, followed = "compaction", (0, 30, 200), True

    def wait(self, trial, client):
        keys = [b"compacted/%03d" % number for number in range(100)]
        for turn in range(150):
            value = b"%d/%d" % (trial.kills, turn)
            puts = [{"request_put": {"key": key, "value": value}} for key in keys]
            revision = client.call("KV/Txn", success=puts)["header"]["revision"]
            for key in keys:
                trial.ledger.acknowledge(key, revision, value)
        trial.ledger.recent = [item for item in trial.ledger.recent if not item[0].startswith(b"compacted/") or item[1] == revision]
        client.call("KV/Compact", revision=revision - 5)
        try:
            trial.read_hash(client)
        finally:
            time.sleep(trial.random.uniform(0, 0.1))

    def evidence(self, server):
        meta = BoltFile(server.path("snap", "db")).contents()[b"meta"]
        scheduled, finished = (main_revision(meta.get(key, b"")) or 0 for key in (b"scheduledCompactRev", b"finishedCompactRev"))
        return f"compaction {scheduled} is scheduled, {finished} is finished" if scheduled > finished else ""


class Defragmentation:
    """Between the log message about the start of a defragmentation and its response."""
    name, sizes, followed = "defragmentation", (200, 2000, 20_000), True

    def wait(self, trial, client):
        keys = [b"holes/%03d" % number for number in range(100)]
        for turn in range(60):
            value = b"%d/%d/" % (trial.kills, turn) + b"h" * 4000
            puts = [{"request_put": {"key": key, "value": value}} for key in keys]
            revision = client.call("KV/Txn", success=puts)["header"]["revision"]
            for key in keys:
                trial.ledger.acknowledge(key, revision, value)
        trial.ledger.recent = [item for item in trial.ledger.recent if not item[0].startswith(b"holes/") or item[1] == revision]
        client.call("KV/Compact", revision=revision - 5, physical=True)
        trial.read_hash(client)
        self.caller = threading.Thread(target=self.defragment, args=(trial.server,), daemon=True)
        with open(trial.server.log, "rb") as log:
            log.seek(0, os.SEEK_END)
            self.caller.start()
            text, end = b"", time.monotonic() + 5
            while b'"defragmenting"' not in text and time.monotonic() < end:
                text += log.read()
        time.sleep(trial.random.uniform(0, 0.08))

    @staticmethod
    def defragment(server):
        with server.client() as client:
            client.unary("/etcdserverpb.Maintenance/Defragment", timeout=30)

    def evidence(self, server):
        """Returns the free pages of the file if the log lacks the end of the defragmentation."""
        self.caller.join(30)
        with open(server.log, encoding="utf-8", errors="replace") as log:
            records = [json.loads(line) for line in log if "defragment" in line and line.endswith("}\n")]
        file = BoltFile(server.path("snap", "db")).check()
        if not records or records[-1]["msg"] == "finished defragmenting directory":
            return ""
        before = next(record for record in reversed(records) if record["msg"] == "defragmenting")["current-db-size-bytes"]
        return f"not finished, {file['free']} of {file['pages']} pages are free, the file had {before} bytes before"


def rounds(moment, kills, most):
    """Kills the server at the given moment, until there are enough kills and enough evidence for this moment. Returns the number of kills."""
    began = time.time()
    # Each round with a segment cut writes up to 150 MB.
    with Server(flags=["--quota-backend-bytes=24000000000"]) as server:
        trial, inside = Trial(server, f"{SEED}/{moment.name}"), []
        while (trial.kills < kills or len(inside) < EACH) and trial.kills < most and not trial.errors and not trial.follower.errors:
            if evidence := trial.round(moment):
                inside.append(evidence)
        server.stop()
    check(f"{moment.name}: {trial.kills} kills, each after at least {WRITES} acknowledged writes", trial.smallest >= WRITES,
          f"one after only {trial.smallest}")
    if moment.followed:
        check(f"{moment.name}: a watch received each acknowledged write once, in order, and nothing else", not trial.follower.errors,
              "; ".join(trial.follower.errors[:3]))
    check(f"{moment.name}: all acknowledged writes exist, no revision decreased, HashKV is unchanged, and the file is valid",
          not trial.errors, "; ".join(trial.errors[:3]))
    if moment.name != "random moment":
        check(f"{moment.name}: at least {EACH} kills hit this moment", len(inside) >= EACH, f"{len(inside)} of {trial.kills}")
        for text in inside[:EACH]:
            note(text)
    note(f"{moment.name}: {len(trial.ledger.acknowledged)} keys, {time.time() - began:.0f} s")
    return trial.kills


kills = []


@pytest.mark.parametrize("moment, least, most", [
    (FileCommit(), 6, 20), (SegmentCut(), 4, 20), (Compaction(), 4, 20), (Defragmentation(), 4, 20)], ids=lambda it: getattr(it, "name", None))
def test_kills_during(moment, least, most):
    kills.append(rounds(moment, least, most))


def test_kills_at_random_moments():
    """Adds as many kills as are missing from the total."""
    kills.append(rounds(AnyMoment(), TOTAL - sum(kills), TOTAL))
    check(f"{sum(kills)} kills in total", sum(kills) >= TOTAL, f"fewer than {TOTAL}")
