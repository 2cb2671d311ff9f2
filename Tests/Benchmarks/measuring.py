"""The load generator and the tables of Scripts/bench."""
import json
import os
import subprocess
import sys

from support.cluster import Settings
from support.servers import ETCD, ROOT, SERVER

BENCH = os.path.join(ROOT, ".build", "release", "martlet-bench")
SERVERS = {"etcd 3.5.1": ETCD, "martlet": SERVER}
CLUSTERS = {"etcd 3.5.1": "etcd", "martlet": "martlet"}
TIMES = Settings(heartbeat=100, election=1000)  # etcd's defaults
MANY = ["--connections", "2", "--clients", "100"]  # with two connections, the load generator uses one core, which leaves one for the server


def bench(servers, arguments):
    """Runs martlet-bench against a server, or against all members of a cluster, and returns its results."""
    command = [BENCH, *arguments, "--endpoints", ",".join(server.endpoint for server in servers), "--json", "--no-progress"]
    for server in servers:
        command += ["--server-pid", str(server.process.pid)]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        sys.exit(f"{' '.join(command)} failed: {done.stderr or done.stdout}")
    return json.loads(done.stdout)


def log(text):
    print(text, file=sys.stderr, flush=True)


class Table:
    """A table in Markdown."""

    def __init__(self, title, *columns):
        self.lines = [f"### {title}", "", "| " + " | ".join(columns) + " |", "|" + "---|" * len(columns)]

    def row(self, *cells):
        self.lines.append("| " + " | ".join(str(cell) for cell in cells) + " |")

    def __str__(self):
        return "\n".join(self.lines) + "\n"


def ratio(ours, theirs):
    return f"**{ours / theirs:.2f}**" if theirs else "-"


def pair(theirs, ours, form="{:.1f}"):
    return f"{form.format(theirs)} / {form.format(ours)}"


TARGETS = Table("Targets (numbers without a unit are ratios to etcd)", "measurement", "goal", "result", "")


def target(name, goal, result, is_minimum=False):
    TARGETS.row(name, f"{goal:,}", f"{result:,.{2 if result < 100 else 0}f}", "met" if (result >= goal if is_minimum else result <= goal) else "**missed**")
