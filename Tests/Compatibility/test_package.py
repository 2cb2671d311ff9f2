"""Builds the Debian package, and replaces Debian's package etcd-server with it and back in a Debian root file system. Services are not started by
systemd, but with the command and the settings of the unit."""
import contextlib
import glob
import os
import re
import shutil
import subprocess

import pytest

from support.checks import check
from support.containers import obstacle
from support.images import CACHE, PATH, RUN, cleared, debootstrap, execute, machine_suite, script
from support.servers import ETCD, ETCDCTLS, ROOT, Server, environment, free_port, run, wait_until

MACHINE = os.path.join(CACHE, "package")
UNIT = "lib/systemd/system/etcd.service"


def inside(command):
    """Returns the output of a shell command in the machine."""
    return script(RUN, MACHINE, "/", "sh", "-c", command)


def install(package):
    return inside(f"apt-get install -q -y --no-install-recommends {package} 2>&1")


def settings(unit):
    """Returns the environment that systemd would create, and the command."""
    found = {"DAEMON_ARGS": ""}
    lines = [line.split("=", 1) for line in unit.splitlines() if "=" in line and not line.startswith("#")]
    for word in " ".join(value for name, value in lines if name == "Environment").replace("%H", "machine").split():
        found.update([word.split("=", 1)])
    for name, value in lines:
        if name == "EnvironmentFile":
            with open(MACHINE + value.removeprefix("-"), encoding="utf-8") as file:
                found.update(line.strip().split("=", 1) for line in file if "=" in line and not line.startswith("#"))
    return found, dict(lines)["ExecStart"].replace("$DAEMON_ARGS", found["DAEMON_ARGS"]).split()


@contextlib.contextmanager
def service():
    """Runs the service as its user."""
    with open(os.path.join(MACHINE, UNIT), encoding="utf-8") as file:
        variables, command = settings(file.read())
    with subprocess.Popen(["chroot", "--userspec=etcd:etcd", MACHINE, "env", "-i", f"PATH={PATH}", *(f"{name}={value}" for name, value in variables.items()), *command],
                          stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, env=environment()) as process:
        try:
            yield process
        finally:
            process.terminate()


@pytest.fixture(name="machine", scope="module")
def machine_with_package():
    if why := obstacle():
        pytest.skip(why)
    code, out, error = run(os.path.join(ROOT, "Scripts", "build-package"), seconds=300)
    assert code == 0, out + error
    path, = glob.glob(os.path.join(ROOT, ".build", "package", "*.deb"))
    execute("cp", "-a", debootstrap(f"debian:{machine_suite()}-slim"), cleared(MACHINE))
    shutil.copy(path, os.path.join(MACHINE, "martlet.deb"))
    with open(os.path.join(MACHINE, "usr/sbin/policy-rc.d"), "w", encoding="ascii") as file:
        file.write("#!/bin/sh\nexit 101\n")  # no package may start a service
        os.fchmod(file.fileno(), 0o755)
    inside("apt-get update -q")


@pytest.mark.namespaces()
@pytest.mark.usefixtures("machine")
def test_new_machine():
    """Installs and removes the package on a machine without etcd."""
    install("/martlet.deb")
    owner = inside("getent passwd etcd")
    check("the package creates the user and enables the service", "/var/lib/etcd" in owner and is_enabled(), owner)
    out = inside("apt-get purge -q -y martlet && find /etc /usr /lib /var/lib -name '*martlet*' -o -name 'etcd*'")
    check("purging the package leaves nothing", not out.splitlines()[-1].startswith("/"), out[-500:])


@pytest.mark.namespaces()
@pytest.mark.usefixtures("machine")
def test_replaces_etcd_server(subtests):
    install("etcd-server")
    endpoint = f"127.0.0.1:{free_port()}"
    data, etcdctl = os.path.join(MACHINE, "var/lib/etcd/default"), [ETCDCTLS["3.5"], "--endpoints", endpoint, "--command-timeout=1s"]
    with Server(ETCD, data=data) as etcd, etcd.client() as client:
        client.call("KV/Put", key=b"k", value=b"v")
        etcd.stop()
    inside(f"chown -R etcd:etcd /var/lib/etcd && printf 'ETCD_LISTEN_CLIENT_URLS=http://{endpoint}\nETCD_ADVERTISE_CLIENT_URLS=http://{endpoint}\n"
           f"ETCD_LISTEN_PEER_URLS=http://127.0.0.1:{free_port()}\n' >> /etc/default/etcd")

    out = install("/martlet.deb")
    check("the package replaces etcd-server", "Do not purge the package etcd-server" in out and "Martlet" in inside("etcd --version; martletutl version"), out[-1000:])
    check("the service remains enabled", is_enabled(), out[-1000:])
    with service() as process:
        is_served = wait_until(lambda: run(*etcdctl, "get", "--print-value-only", "k")[1] == "v\n", 20, 0.2)
        check("the service has the settings and the data of etcd", is_served and process.poll() is None, process.poll())
    with subtests.test("systemd-analyze finds no errors in the unit"):
        if not shutil.which("systemd-analyze"):
            pytest.skip("systemd-analyze is not installed")
        _, out, error = run("systemd-analyze", "verify", f"--root={MACHINE}", "etcd.service")
        assert not re.search(r"etcd\.service:\d+:", out + error), out + error  # the machine has no other units

    install("etcd-server")
    inside("apt-get purge -q -y martlet")
    check("etcd-server can be installed again, with its data", "Git SHA" in inside("etcd --version") and is_enabled() and os.path.isdir(os.path.join(data, "member")))


def is_enabled():
    return os.path.islink(os.path.join(MACHINE, "etc/systemd/system/multi-user.target.wants/etcd.service"))
