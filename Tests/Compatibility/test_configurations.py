"""Starts each etcd release and Martlet with the same generated command lines, environments and files. Whatever etcd starts with, Martlet must
start with, and mean the same. MARTLET_CONFIGURATIONS sets the number of seeds."""
import os
import re
import shutil
import subprocess
import urllib.error
import urllib.request
from random import Random

import pytest

from configurations import forms
from configurations.settings import VALUES, WITHOUT_VALUES, choose, current_name, flags_of
from support.certificates import Authority, credentials
from support.checks import check
from support.servers import RELEASES, SERVER, Client, Server, environment, etcd_program, free_port, log_records, version_numbers, wait_until

SEEDS = range(int(os.environ.get("MARTLET_CONFIGURATIONS", "6")))

# Fields of the log line at the start, by the flag that determines them. Defaults differ between releases, so a field is compared if its flag is set.
FIELDS = {
    "corrupt-check-time": "corrupt-check-time-interval", "compact-hash-check-time": "compact-check-time-interval", "downgrade-check-time": "downgrade-check-interval",
    **{name: name for name in (
        "name", "force-new-cluster", "heartbeat-interval", "election-timeout", "initial-election-tick-advance", "snapshot-count", "max-wals", "max-snapshots",
        "snapshot-catchup-entries", "initial-advertise-peer-urls", "listen-peer-urls", "advertise-client-urls", "listen-client-urls", "cors", "host-whitelist",
        "initial-cluster-state", "initial-cluster-token", "quota-backend-bytes", "max-request-bytes", "max-concurrent-streams", "initial-corrupt-check",
        "auto-compaction-mode", "auto-compaction-retention", "max-learners")}}


def http(port, path, body=None):
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}{path}", body, timeout=20) as response:
            return response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code


def behaviour(client, port, folder, flags):
    """Returns the effects of the settings that a running member shows. Only etcd generates certificates (`fixtures`) that no URL needs."""
    listed = client.call("Cluster/MemberList")
    found = {"cluster": listed["header"]["cluster_id"], "members": listed["members"],
             "directories": sorted(os.path.relpath(path, folder) for path, _, _ in os.walk(folder) if "fixtures" not in path), "files": sorted(os.listdir(folder))}
    found["transactions"] = [client.rejection("KV/Txn", success=[{"request_range": {"key": b"k"}}] * count) for count in (1, 2, 9, 129, 201)]
    if "enable-grpc-gateway" in flags:
        found["gateway"] = http(port, "/v3/kv/range", b'{"key":"aw=="}') == 404
    if "feature-gates" in flags:
        found["gates"] = sorted(re.findall(r'^etcd_server_feature_enabled{name="(\w+Check(?:point)?)".*} (\d)', http(port, "/metrics"), re.M))
    return found


def observe(binary, form, flags, port, folder):
    """Starts a program in an empty folder. Returns what it makes of its settings, or the end of its log if it does not serve."""
    arguments, variables, data = form
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    if data:
        (folder / "etcd.yaml").write_bytes(data)
    with open(folder / "log", "wb") as log, Client(f"127.0.0.1:{port}") as client:
        process = subprocess.Popen([binary, *arguments], stdout=log, stderr=log, cwd=folder, env={**environment(), **variables})
        try:
            def is_published():
                return not client.rejection("KV/Range", timeout=2, key=b"k") and client.call("Cluster/MemberList")["members"][0].get("clientURLs")

            if not wait_until(lambda: process.poll() is not None or is_published()) or process.poll() is not None:
                return (folder / "log").read_text(errors="replace")[-1500:]
            found = behaviour(client, port, folder, flags)
        finally:
            process.kill()
            process.wait()
    start = next(record for record in log_records(folder / "log") if re.fullmatch("starting an? (etcd|Martlet) server", record["msg"]))
    if "*" in start.get("cors", []):
        start["cors"] = ["*"]  # etcd also lists earlier origins, which have no effect beside it
    return {**found, **{FIELDS[name]: start[FIELDS[name]] for name in map(current_name, flags) if FIELDS.get(name) in start}}


def compare(name, version, form, flags, port, folder):
    expected = observe(os.path.join(RELEASES[version], "etcd"), form, flags, port, folder)
    assert isinstance(expected, dict), f"{name}: etcd does not start with {form}: {expected}"
    found = observe(SERVER, form, flags, port, folder)
    different = found if isinstance(found, str) else {key: (value, found.get(key)) for key, value in expected.items() if found.get(key) != value}
    check(name, not different, f"(etcd, Martlet): {different}\nwith {form}")


@pytest.mark.parametrize("version", RELEASES)
def test_all_flags_have_values(version):
    flags = flags_of(os.path.join(RELEASES[version], "etcd"))
    assert len(flags) > 70 and [flag for flag in flags if current_name(flag) not in {*VALUES, *WITHOUT_VALUES}] == []


@pytest.mark.parametrize("write", [forms.command_line, forms.environment, forms.configuration_file])
@pytest.mark.parametrize("version", RELEASES)
def test_generated(version, write, tmp_path):
    for seed in SEEDS:
        random, port = Random(f"{write.__name__} {seed}"), free_port()
        settings = choose(random, flags_of(os.path.join(RELEASES[version], "etcd")), port, free_port())
        compare(f"seed {seed}", version, write(random, settings), settings, port, tmp_path / "member")


# Settings that the generator cannot combine with others: the releases that accept them, arguments and variables.
SPECIAL = [
    ((3, 5), (4, 0), ["--initial-cluster=default=http://localhost:2380"], {}),
    ((3, 5), (4, 0), ["--advertise-client-urls=", "--initial-advertise-peer-urls=http://127.0.0.1:1,http://127.0.0.1:2", "--initial-advertise-peer-urls=http://127.0.0.1:1"], {}),
    ((3, 5), (4, 0), ["--listen-client-urls=http://0.0.0.0:PORT", "--advertise-client-urls=http://localhost:2379"], {}),
    ((3, 5), (4, 0), ["--peer-auto-tls", "--peer-client-cert-auth", "--peer-trusted-ca-file=missing", "--listen-peer-urls=https://0.0.0.0:PEER"], {}),
    ((3, 5), (4, 0), ["--enable-log-rotation", "--log-outputs=stderr,copy.log", '--log-rotation-config-json={"MaxAge": -1, "maxsize": 1, "maxsize": null}'], {}),
    ((3, 5), (4, 0), ["--log-outputs=stderr,file://FOLDER/copy.log", "--test.outputdir=x"], {}),
    ((3, 5), (4, 0), ["--log-outputs=stderr,file://localhostFOLDER/a.log,file:FOLDER/b.log"], {}),
    ((3, 5), (4, 0), ["--enable-log-rotation", "--log-outputs=stderr,new/folder/copy.log"], {}),
    ((3, 5), (3, 6), ["--discovery-fallback=proxy", "--v2-deprecation=not-yet", "--auto-compaction-mode=", "--auto-compaction-retention=1"], {}),
    ((3, 5), (3, 6), [], {"ETCD_EXPERIMENTAL_CORRUPT_CHECK_TIME": "1h", "ETCD_CORRUPT_CHECK_TIME": "1h"}),
    ((3, 6), (4, 0), [], {"ETCD_PROXY": "on", "ETCD_ENABLE_V2": "yes"}),
    ((3, 7), (4, 0), ["--feature-gates=InitialCorruptCheck=true"], {"ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK": "false"}),
]


@pytest.mark.parametrize("version", RELEASES)
def test_special(version, tmp_path):
    common = ["--name=m", "--heartbeat-interval=10", "--election-timeout=100", "--listen-client-urls=http://127.0.0.1:PORT", "--advertise-client-urls=http://a:1",
              "--listen-peer-urls=http://127.0.0.1:PEER"]
    for first, end, arguments, variables in SPECIAL:
        if first <= version_numbers(version) < end:
            port, peer, folder = free_port(), free_port(), tmp_path / "member"
            words = [word.replace("PORT", str(port)).replace("PEER", str(peer)).replace("FOLDER", str(folder)) for word in common + arguments]
            flags = {word[2:].partition("=")[0] for word in words} - {"auto-compaction-mode"}
            compare(" ".join([*arguments, *variables]), version, (words, variables, None), flags, port, folder)


@pytest.mark.parametrize("binary", [etcd_program(next(reversed(RELEASES))), SERVER], ids=["etcd", "Martlet"])
def test_variables_of_libraries(binary, tmp_path):
    """Go's variables select the system's authorities. Those of the gRPC core have no effect."""
    (tmp_path / "trusted").mkdir()
    ours, listed, other = (Authority(str(tmp_path), name) for name in ("ours", "listed", "other"))
    shutil.copy(listed.certificate, tmp_path / "trusted")
    pair = ours.issue("server")
    variables = {"SSL_CERT_FILE": ours.certificate, "SSL_CERT_DIR": f"{tmp_path}/missing:{tmp_path}/trusted", "GRPC_POLL_STRATEGY": "epollex",
                 "GRPC_SSL_CIPHER_SUITES": "unknown"}
    server = Server(binary, ["--cert-file", pair[0], "--key-file", pair[1], "--client-cert-auth"], credentials=credentials(ours.certificate, *pair))
    # The two variables together exclude the distribution's bundle.
    as_bundle = f'mount --bind {other.certificate} /etc/ssl/certs/ca-certificates.crt && exec "$@"'
    server.command[:0] = ["unshare", "--mount", "sh", "-c", as_bundle, "sh", "env", *(f"{name}={value}" for name, value in variables.items())]
    with server:
        for authority in (listed, other):
            with Client(server.endpoint, credentials(ours.certificate, *authority.issue(f"client-{authority.name}"))) as client:
                check(f"a client of the authority {authority.name}", bool(text := client.rejection("KV/Range", key=b"k")) == (authority is other), text)
