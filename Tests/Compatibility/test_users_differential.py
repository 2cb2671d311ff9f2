"""Sends random requests of random users to each real etcd release and to Martlet, and compares every field of every response.

  test_users_differential.py                         as pytest does for etcd 3.5.1
  test_users_differential.py --release 3.6.14        compare with another release
  test_users_differential.py --seed N --requests M   other requests

`traffic/user_differences.txt` lists the allowed differences."""
import argparse
import collections
import concurrent.futures
import multiprocessing
import os
import sys

import pytest

from support.checks import check, finish, note
from support.servers import OLDEST, RELEASES, SERVER, etcd_program, flags_like, is_since
from traffic.cases import shorten
from traffic.comparison import Allowed, differences, readable, ttl_slack
from traffic.runner import run_chapter
from traffic.users import UserPlan

DIFFERENCES = os.path.join(os.path.dirname(os.path.abspath(__file__)), "traffic", "user_differences.txt")
FLAGS = ["--bcrypt-cost", "4"]
# Until its next commit, etcd 3.5.30 can give a new user the roles of a deleted user with the same name.
ETCD_FLAGS = ["--backend-batch-limit", "1"]
CHAPTER = 1500  # requests to one new server
LEAST_SHARE = 0.25  # minimum share of successful and of rejected requests


def run(words):
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--release", choices=RELEASES, default=OLDEST)
    parser.add_argument("--seed", type=int, default=int(os.environ.get("SEED", "1")))
    parser.add_argument("--requests", type=int, default=6000)
    arguments = parser.parse_args(words)
    release = arguments.release
    allowed, found, outcomes = Allowed(DIFFERENCES, release), [], collections.Counter()
    with concurrent.futures.ProcessPoolExecutor(2, multiprocessing.get_context("spawn")) as pool:
        for number in range(max(1, arguments.requests // CHAPTER)):
            steps = UserPlan(f"{arguments.seed}/{number}", min(CHAPTER, arguments.requests), checks_everything=is_since(release, "3.5.30, 3.6.11"),
                             checks_during_alarms=is_since(release, "3.6")).steps
            records = [pool.submit(run_chapter, binary, FLAGS + more, steps) for binary, more in ((etcd_program(release), ETCD_FLAGS), (SERVER, flags_like(release)))]
            expected, actual = (record.result() for record in records)
            for record in (expected, actual):
                check(f"chapter {number}: the server processes all requests", len(record[0]) == len(steps) and not record[3], record[3])
            slack = ttl_slack(expected[2], actual[2])
            for step, theirs, ours in zip(steps, expected[0], actual[0]):
                outcomes[theirs[0] == 0] += 1
                a, b = readable(step, theirs, {}), readable(step, ours, {})
                different = [one for one in differences(step, a, b, slack) if not allowed.allows(step.case, one)]
                if different:
                    found.append(f"seed {arguments.seed}, chapter {number}, step {step.index}: {step.description()}"
                                 f"\n         etcd {release}: {shorten(a)}\n         Martlet:    {shorten(b)}")
    total = sum(outcomes.values())
    check(f"{total} requests of users have the same response as with etcd {release}, except for {sum(allowed.used.values())} listed differences", not found,
          f"{len(found)} differ:\n       " + "\n       ".join(found[:5]))
    check("many requests are allowed, and many are rejected", min(outcomes.values()) > LEAST_SHARE * total, outcomes)
    if arguments.requests >= 6000:
        allowed.check_all_used()
    note(f"{outcomes[True]} of {total} requests succeeded")


@pytest.mark.parametrize("release", RELEASES)
def test_random_users(release):
    run(["--release", release])


if __name__ == "__main__":
    run(sys.argv[1:])
    finish()
