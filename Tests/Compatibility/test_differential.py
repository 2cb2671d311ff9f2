"""Sends thousands of random requests to each real etcd release and to Martlet, and compares every field of every response.

  test_differential.py                            20,000 requests of seed 1 for etcd 3.5.1, as pytest does; it sends 5,000 for later releases
  test_differential.py --release 3.6.14           compare with another release
  test_differential.py --seed N --requests M      other requests
  test_differential.py --seed N --chapter C       repeat one chapter: the requests to one new server
  test_differential.py --itself                   compare the real etcd with itself, to find fields that cannot be compared
  test_differential.py --list                     list the cases

Each option of each request, together with each class of outcome, is a named case (`traffic/*_cases.py`). Among 20,000 requests, each case must occur
at least 20 times. `traffic/differences.txt` lists the allowed differences."""
import argparse
import collections
import concurrent.futures
import itertools
import multiprocessing
import os
import sys
import time
from typing import Iterator, List, Sequence

import pytest

from support.checks import check, finish, note
from support.servers import OLDEST, RELEASES, SERVER, etcd_program, flags_like
from traffic.cases import CASES, REQUESTS, Plan, Step, shorten
from traffic.comparison import LIST, Allowed, differences, readable, ttl_slack
from traffic.planning import CHAPTER, FULL, LEAST, chapters, plan_chapter, supported_cases
from traffic.runner import run_chapter

MOST_ERRORS = 0.4
SHOWN = int(os.environ.get("SHOWN", "5"))  # number of differences to show


class Comparison:
    """Compares the responses of both servers, and counts the cases that occurred."""

    def __init__(self, seed: int, allowed: Allowed) -> None:
        self.seed, self.allowed, self.etcd = seed, allowed, f"etcd {allowed.release}"
        self.occurred, self.missed = collections.Counter(), collections.Counter()  # type: collections.Counter, collections.Counter
        self.requests = self.errors = self.different = 0
        self.failures: List[str] = []

    def chapter(self, number: int, plan: Plan, expected: tuple, actual: tuple) -> None:
        """Compares the responses to a chapter's requests."""
        shown, slack = 0, ttl_slack(expected[2], actual[2])
        for (_, _, _, log), name in ((expected, self.etcd), (actual, "the server")):
            if log:
                self.failures.append(f"{name} stopped in chapter {number} of seed {self.seed}: {log}")
        for step, raw, other in itertools.zip_longest(plan.steps, expected[0], actual[0]):
            if raw is None or other is None:
                return
            self.requests += step.action in REQUESTS
            self.errors += raw[0] != 0
            a = readable(step, raw, expected[1])
            b = a if raw == other and expected[1] == actual[1] else readable(step, other, actual[1])
            found = [] if a is b else [it for it in differences(step, a, b, slack) if not self.allowed.allows(step.case or step.path, it)]
            self.count(step, a, b)
            deviation = self.generator_deviation(step, a, b)
            if found:
                self.different += 1
            if (found or deviation) and shown < SHOWN:
                shown += 1
                self.failures.append(self.report(number, plan, step, found or deviation, a, b))

    def count(self, step: Step, a: tuple, b: tuple) -> None:
        if step.case:
            case = CASES[step.case]
            try:
                holds = case.holds(b if case.decided_by_martlet else a)
            except (KeyError, IndexError, TypeError):  # a response of another kind than the case expects
                holds = False
            (self.occurred if holds else self.missed)[step.case] += 1

    @staticmethod
    def generator_deviation(step: Step, a: tuple, b: tuple) -> list:
        """Reports if the revision of the generator's model differs from the servers' revision. Later requests would then miss their cases."""
        message = a[2] if step.action == "call" and a[0] == 0 and step.path.startswith("/etcdserverpb.KV/") else None
        revision = message and message.get("header", {}).get("revision")
        return [("the generator's revision", step.revision, revision)] if message and revision != step.revision else []

    def report(self, number: int, plan: Plan, step: Step, found: list, a: tuple, b: tuple) -> str:
        details = "".join(f"\n         {where}: {self.etcd} has {shorten(expected)}, the server {shorten(actual)}" for where, expected, actual in found[:4])
        before = "".join(f"\n         {other.index}: {other.description()}" for other in related(plan.steps, step))
        return (f"seed {self.seed}, chapter {number}, step {step.index}, case '{step.case}'\n       {step.description()}{details}"
                f"\n       {self.etcd}: {shorten(a)}\n       the server: {shorten(b)}\n       earlier requests for the same keys:{before}"
                f"\n       to repeat: test_differential.py --release {self.allowed.release} --seed {self.seed} --chapter {number} --until {step.index}")


def subjects(step: Step) -> set:
    """Returns the keys, streams and leases in a step's request."""
    found = {step.stream} - {""}

    def visit(value: object) -> None:
        if isinstance(value, dict):
            for name, item in value.items():
                if name in ("key", "ID", "lease", "name") and item:
                    found.add(item if isinstance(item, (int, bytes)) else str(item))
                visit(item)
        elif isinstance(value, list):
            for item in value:
                visit(item)
    visit(step.fields)
    return found


def related(steps: List[Step], step: Step, most: int = 8) -> List[Step]:
    """Returns the last earlier steps with the same keys, leases or stream."""
    wanted = subjects(step)
    return [other for other in steps[:step.index] if subjects(other) & wanted][-most:]


def report_results(comparison: Comparison, arguments: argparse.Namespace, seconds: float) -> None:
    for text in comparison.failures[:SHOWN]:
        note(text)
    total = comparison.requests
    check(f"seed {arguments.seed}: {total} requests, all responses are equal, except for {sum(comparison.allowed.used.values())} listed differences",
          not comparison.failures, f"{comparison.different} responses differ")
    share = comparison.errors / max(1, total)
    check(f"errors are {share:.0%} of the responses, at most {MOST_ERRORS:.0%}", share <= MOST_ERRORS)
    names = [case.name for case in supported_cases()]
    rare = {name: (comparison.occurred[name], comparison.missed[name]) for name in names if comparison.occurred[name] < LEAST}
    fewest = min(names, key=lambda name: comparison.occurred[name])
    if arguments.chapter is None and arguments.requests >= FULL and not arguments.cases:
        check(f"each of {len(names)} cases occurs at least {LEAST} times (fewest: '{fewest}', {comparison.occurred[fewest]})", not rare,
              "".join(f"\n       {name}: {seen} times, and {other} times with another outcome" for name, (seen, other) in rare.items()))
        if not arguments.itself:
            comparison.allowed.check_all_used()
    else:
        note(f"{len(names) - len(rare)} of {len(names)} cases occur at least {LEAST} times")
    for name in sorted(CASES) if arguments.verbose else []:
        note(f"{comparison.occurred[name]:6} {comparison.missed[name]:4} {name}")
    note(f"{seconds:.0f} s, {total / seconds:.0f} requests/s")


def pairs(arguments: argparse.Namespace) -> Iterator[tuple]:
    """Yields (chapter, plan, responses of etcd, responses of the other server). The next chapter is planned meanwhile."""
    etcd = (etcd_program(arguments.release), [])
    servers = (etcd, etcd if arguments.itself else (SERVER, flags_like(arguments.release)))
    count = chapters(arguments.requests)
    wanted = range(count) if arguments.chapter is None else [arguments.chapter]
    size = CHAPTER if arguments.chapter is not None else arguments.requests // count
    with concurrent.futures.ProcessPoolExecutor(2, multiprocessing.get_context("spawn")) as pool:
        running = None
        for number in [*wanted, None]:
            plan = plan_chapter(arguments.seed, number, size, arguments.cases) if number is not None else None
            if running:
                yield (*running[:2], *(future.result() for future in running[2:]))
            if plan:
                steps = plan.steps if arguments.until is None else plan.steps[:arguments.until + 1]
                running = (number, plan, *(pool.submit(run_chapter, binary, flags, steps) for binary, flags in servers))


def run(words: Sequence[str]) -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--release", choices=RELEASES, default=OLDEST)
    parser.add_argument("--seed", type=int, default=int(os.environ.get("SEED", "1")))
    parser.add_argument("--requests", type=int, default=FULL)
    parser.add_argument("--chapter", type=int)
    parser.add_argument("--until", type=int, help="last step to run of the chapter")
    parser.add_argument("--cases", default="", help="only cases whose name starts with this regular expression")
    parser.add_argument("--itself", action="store_true")
    parser.add_argument("--list", action="store_true")
    parser.add_argument("--verbose", "-v", action="store_true", help="show how often each case occurred, and how often its request had another outcome")
    arguments = parser.parse_args(words)
    if arguments.list:
        print("\n".join(sorted(CASES)))
        return
    began, comparison = time.time(), Comparison(arguments.seed, Allowed(LIST, arguments.release))
    for number, plan, expected, actual in pairs(arguments):
        note(f"chapter {number}: {len(plan.steps)} steps; {comparison.etcd} {expected[2][-1]:.1f} s, the other {actual[2][-1]:.1f} s")
        comparison.chapter(number, plan, expected, actual)
    report_results(comparison, arguments, time.time() - began)


@pytest.mark.parametrize("release", RELEASES)
def test_random_requests(release: str) -> None:
    run(["--release", release, "--requests", str(FULL if release == OLDEST else 2 * CHAPTER)])


if __name__ == "__main__":
    run(sys.argv[1:])
    finish()
