"""Where Martlet spends the CPU time of a call: inside or outside the core lock, and in which library."""
import os
import re
import shutil
import signal
import statistics
import subprocess

from measuring import Table, bench, target
from support.servers import Server

LOAD = ["--connections", "2", "--clients", "200"]
GOALS = {"range": 300_000, "put": 100_000}  # calls per second that the lock should allow
CORE_COUNTS = (4, 8, 16)


def locked_and_other_time(server, request, seconds):
    """Returns the CPU times per call in microseconds: under the lock, and outside it."""
    def totals():
        return server.metric("martlet_core_locked_seconds_total"), server.cpu_seconds(), server.metric("grpc_server_started_total")
    before = totals()
    bench([server], [request, *LOAD, "--duration", str(seconds)])
    locked, total, count = (end - start for start, end in zip(before, totals()))
    return locked * 1e6 / count, (total - locked) * 1e6 / count


def measure_cores(options):
    """Computes the throughput of larger machines, where half of the cores are front ends. It assumes that the times per call stay the same."""
    table = Table("Two front ends, and the calls per second computed from their times", "call", "under the lock, us", "outside, us",
                  *(f"{count} cores" for count in CORE_COUNTS), "limit of the lock")
    for request, goal in GOALS.items():
        with Server(flags=["--grpc-front-ends", "2"]) as server:
            locked, other = map(statistics.median, zip(*(locked_and_other_time(server, request, options.seconds) for _ in range(options.rounds))))
        rates = [min(1e6 / locked, count // 2 * 1e6 / (locked + other)) for count in CORE_COUNTS]
        table.row(request, f"{locked:.1f}", f"{other:.1f}", *(f"{round(rate, -3):,.0f}" for rate in (*rates, 1e6 / locked)))
        target(f"{request}: calls per second that the core lock allows", goal, 1e6 / locked, is_minimum=True)
    return table


def measure_profile(options):
    if not shutil.which("perf"):
        return "No profile: `perf` is not installed (Debian's package linux-perf).\n"
    table = Table("Profile", "call", "shares of the CPU time")
    for request in GOALS:
        with Server() as server:
            samples = os.path.join(server.folder, "samples")
            with subprocess.Popen(["perf", "record", "--quiet", "--output", samples, "--pid", str(server.process.pid)]) as perf:
                bench([server], [request, *LOAD, "--duration", str(options.seconds)])
                perf.send_signal(signal.SIGINT)
            report = subprocess.run(["perf", "report", "--input", samples, "--sort", "dso", "--stdio"], capture_output=True, text=True, check=False)
        shares = re.findall(r"^ +([\d.]+)% +\[?([\w+-]+)", report.stdout, re.MULTILINE)
        table.row(request, ", ".join(f"{name} {float(share):.0f} %" for share, name in shares if float(share) >= 1) or report.stderr.strip())
    return table
