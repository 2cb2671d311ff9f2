"""A pytest plugin that runs each test file in its own process and namespaces, several files at a time.

Tests choose free ports on the loopback interface. In a separate network namespace, no other program can use them. The processes write their
reports to files, which the session publishes when a file of tests has finished."""
import concurrent.futures
import functools
import itertools
import json
import subprocess
import sys
import tempfile

import pytest

from support.isolation import isolated

# The longest files. They start first, so that no lane is still running one when the others have finished.
LONG = ["differential", "kill9", "deploy", "package", "mixed_clusters", "cluster_members", "lease_kill9", "migration", "watch_guarantees"]


def pytest_addoption(parser):
    parser.addoption("--lanes", type=int, default=3, help="number of files to run at a time; 0 runs all tests in this process, for example for a debugger")
    parser.addoption("--reports", help="write the reports of this process to a file")


def pytest_configure(config):
    config.addinivalue_line("markers", "namespaces(*command): the command that starts the test's process in its namespaces; without arguments, the process "
                                       "uses the network of the machine")
    if path := config.getoption("reports"):
        config.pluginmanager.register(ReportWriter(config, path))


def pytest_collection_modifyitems(items):
    order = {f"test_{name}": position for position, name in enumerate(LONG)}
    items.sort(key=lambda item: order.get(item.path.stem, len(LONG)))


@pytest.hookimpl(tryfirst=True)
def pytest_runtestloop(session):
    lanes, hook = session.config.getoption("lanes"), session.config.hook
    if not lanes or session.config.option.collectonly or session.testsfailed:
        return None
    with concurrent.futures.ThreadPoolExecutor(lanes) as pool:
        files = [pool.submit(run_file, session.config, list(items)) for _, items in itertools.groupby(session.items, lambda item: item.path)]
        for finished in concurrent.futures.as_completed(files):
            for (nodeid, location), reports in itertools.groupby(finished.result(), lambda report: (report.nodeid, tuple(report.location))):
                hook.pytest_runtest_logstart(nodeid=nodeid, location=location)
                for report in reports:
                    hook.pytest_runtest_logreport(report=report)
                hook.pytest_runtest_logfinish(nodeid=nodeid, location=location)
            if session.shouldfail:
                pool.shutdown(cancel_futures=True)
                raise session.Failed(session.shouldfail)
    return True


def run_file(config, items):
    """Runs the tests of a file, one process after another if they need different namespaces. Returns their reports."""
    reports = []
    for command, group in itertools.groupby(items, namespaces):
        group = list(group)
        # Without --basetemp, a process can remove the temporary directories of another one.
        with tempfile.NamedTemporaryFile("r", encoding="utf-8") as file, tempfile.TemporaryDirectory(prefix="martlet-pytest-") as folder:
            done = subprocess.run(
                [*command, sys.executable, "-B", "-m", "pytest", "-p", "no:cacheprovider", "--lanes=0", f"--basetemp={folder}/tests",
                 f"--reports={file.name}", *(item.nodeid for item in group)],
                cwd=config.rootpath, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace", check=False)
            reports += [config.hook.pytest_report_from_serializable(config=config, data=json.loads(line)) for line in file]
        for report in reports:
            # JSON has turned the location and the reason of a skip into a list.
            if isinstance(report.longrepr, list):
                report.longrepr = tuple(report.longrepr)
        completed = {report.nodeid for report in reports if report.when == "teardown"}
        reports += [pytest.TestReport(item.nodeid, item.location, {}, "failed", f"the process ended with {done.returncode}:\n{done.stdout[-5000:]}", "call")
                    for item in group if item.nodeid not in completed]
    return reports


def namespaces(item):
    marker = item.get_closest_marker("namespaces")
    return marker.args if marker else default_namespaces()


@functools.cache
def default_namespaces():
    return (*isolated(), "sh", "-c", 'ip link set lo up && exec "$@"', "sh")


class ReportWriter:
    def __init__(self, config, path):
        self.config, self.path = config, path

    @pytest.hookimpl(trylast=True)  # pytest's own plugins complete the report
    def pytest_runtest_logreport(self, report):
        data = self.config.hook.pytest_report_to_serializable(config=self.config, report=report)
        with open(self.path, "a", encoding="utf-8") as file:
            file.write(json.dumps(data) + "\n")
