"""Fixtures of the external tests. `support/lanes.py` runs each file in its own process."""
import collections
import os

import pytest

from support import checks
from support.servers import ETCD, RELEASES, ROOT, Server

pytest_plugins = ["support.lanes"]


def pytest_terminal_summary(terminalreporter, config):
    """Writes the skipped tests with their reasons for the last line of `make test`."""
    if config.getoption("reports"):
        return
    reasons = collections.Counter(report.longrepr[2].removeprefix("Skipped: ") for report in terminalreporter.stats.get("skipped", []))
    details = "".join(f"; {count} because {reason}" for reason, count in sorted(reasons.items()))
    with open(os.path.join(ROOT, ".build", "skipped.txt"), "w", encoding="utf-8") as file:
        file.write(f"compared with etcd {', '.join(RELEASES)}; {reasons.total()} skipped{details}\n")


@pytest.fixture(autouse=True)
def named_checks(subtests):
    """Reports each `check` of a test as a subtest."""
    checks.subtests = subtests
    yield
    checks.subtests = None


@pytest.fixture(scope="module")
def server():
    """A Martlet server that the tests of a file share."""
    with Server() as started:
        yield started


@pytest.fixture(scope="module")
def etcd():
    """A real etcd that the tests of a file share."""
    with Server(ETCD) as started:
        yield started
