"""Runs the commands in the README and in the guides with a member on etcd's default port, which is free in each test's network namespace.
`test_migration.py` runs those of docs/migrating.md."""
import os
import re
import subprocess
import tempfile
from typing import List

import pytest

from support.checks import check
from support.servers import ETCDCTLS, ROOT, SERVER, Client, environment, wait_until

TIMEOUT = 2  # seconds after which a watch is ended


def commands(page: str) -> List[str]:
    """Returns the indented lines that call a client."""
    with open(os.path.join(ROOT, page), encoding="utf-8") as file:
        return [line.strip() for line in file if line.startswith(("    etcdctl ", "    curl "))]


@pytest.mark.parametrize("page", ["README.md", "docs/json-gateway.md"])
def test_commands(page: str) -> None:
    found = commands(page)
    assert len(found) >= 3, f"{page} contains {found}"
    variables = {**environment(), "ETCDCTL_API": "3", "PATH": f"{os.path.dirname(ETCDCTLS['3.5'])}:{os.environ['PATH']}"}
    # The server runs as in `make run`, without arguments.
    with tempfile.TemporaryDirectory(prefix="martlet-docs-") as folder, Client("127.0.0.1:2379") as client, \
            subprocess.Popen([SERVER], cwd=folder, stderr=subprocess.DEVNULL, env=environment()) as server:
        try:
            assert wait_until(lambda: not client.rejection("KV/Range", key=b"k")), "the server is not ready"
            for command in found:
                is_watch = "/watch" in command
                line = f"timeout {TIMEOUT} {command}" if is_watch else command
                result = subprocess.run(["bash", "-c", line], capture_output=True, text=True, env=variables, timeout=20, check=False)
                succeeded = result.returncode == (124 if is_watch else 0) and result.stdout.strip() and "error" not in result.stdout
                check(f"{page}: {command}", succeeded, f"{result.returncode}: {result.stdout} {result.stderr}")
                if command.startswith("etcdctl get"):
                    check("the value is printed", result.stdout == "greeting\nhello\n", result.stdout)
        finally:
            server.terminate()


# Runs one member at a time in the background. A guide's `martlet` and `systemctl` return when the member is ready, like a service of the type `notify`.
SERVICE_MANAGER = """
stop() { [ -z "${pid:-}" ] || { kill $pid; wait $pid || true; pid=; }; }
start() { stop; env "$@" 2>> server.log & pid=$!; until etcdctl get ready > /dev/null 2>&1; do kill -0 $pid; done; }
martlet() { start martlet "$@"; }
systemctl() { if [ "$1" = stop ]; then stop; else start "$2" --data-dir "$PWD/martlet"; fi; }
trap stop EXIT
systemctl start martlet
etcdctl put greeting hello
"""


def sections(page: str) -> List[str]:
    """Returns the indented commands of each section that has some."""
    with open(os.path.join(ROOT, page), encoding="utf-8") as file:
        text = re.sub(r"^```.*?^```", "", file.read(), flags=re.MULTILINE | re.DOTALL)
    return [found for section in text.split("\n## ") if (found := "".join(re.findall(r"^    (.*\n)", section, re.MULTILINE)))]


@pytest.mark.parametrize("page, shares_data", [("operations.md", True), ("checking.md", True), ("tuning.md", False), ("disaster-recovery.md", False),
                                               ("backups.md", True), ("space.md", True), ("prefixes.md", True), ("console.md", True), ("overload.md", True)])
def test_guide(page: str, shares_data: bool, tmp_path) -> None:
    """Runs a guide as one script. Its sections either share the running member's data directory, or are alternatives that need an empty one."""
    found = sections(f"docs/{page}")
    assert found
    script = "".join(section.replace("/var/lib/martlet", f"{tmp_path}/martlet{'' if shares_data else number}") for number, section in enumerate(found))
    script = script.replace("http://10.", "http://127.").replace("REVISION", "2")
    path = os.pathsep.join([os.path.dirname(SERVER), os.path.dirname(ETCDCTLS["3.5"]), os.environ["PATH"]])
    result = subprocess.run(["timeout", "120", "bash", "-euxo", "pipefail", "-c", SERVICE_MANAGER + script], cwd=tmp_path, env={**environment(), "PATH": path},
                            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    check(f"the commands in {len(found)} sections of {page} succeed", result.returncode == 0, f"{result.stdout[-2000:]}\n{(tmp_path / 'server.log').read_text()[-1000:]}")
