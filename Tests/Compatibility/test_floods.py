"""Hostile clients attack a server while another client sends a put and a get every 100 ms. Under the same attack Martlet is compared with etcd 3.5.1: the
slowest request may take at most twice as long, and the server's memory may not exceed etcd's. Each attack runs with and without TLS.

An attack takes 1.5 s. If Martlet exceeds a limit, attacks of 10 s decide: etcd accepts only a part of the connections within a short one.
`ATTACK_SECONDS=10 Scripts/test-compatibility test_floods.py -rP` runs only long attacks."""
import os
import subprocess
import sys
import tempfile
import time
from typing import Dict, Iterator, List, NamedTuple, Tuple

import pytest

from support.attacks import ATTACKS, LARGE_KEY, LARGE_SIZE, Attack
from support.certificates import Authority, credentials, openssl
from support.checks import check, note
from support.messages import encode
from support.servers import ETCD, SERVER, Client, Server

SECONDS = float(os.environ.get("ATTACK_SECONDS", "1.5"))
LONG_SECONDS = 10.0
CONNECTIONS = 4
AFTERWARDS = 0.5  # the server cleans up after the connections, which may block others as well
INTERVAL = 0.1
FLOOR_SECONDS = 0.1  # latencies below this depend on the machine's other load
MEMORY_TOLERANCE = 1.1  # of the last attempt; etcd's peak varies by a third with its garbage collections
REQUESTS: Dict[str, bytes] = {"/etcdserverpb.KV/Put": encode("etcdserverpb.PutRequest", {"key": b"k", "value": b"v"}),
                              "/etcdserverpb.KV/Range": encode("etcdserverpb.RangeRequest", {"key": b"k"})}


class Files(NamedTuple):
    """Paths of certificates and keys."""
    authority: str
    certificate: str
    key: str
    token_key: str


class Outcome(NamedTuple):
    slowest: float  # seconds
    memory: int  # bytes, at its peak
    is_available: bool  # whether all requests succeeded
    summary: str  # of the attacker, and errors


@pytest.fixture(scope="module", name="files")
def create_files() -> Iterator[Files]:
    with tempfile.TemporaryDirectory(prefix="martlet-attacks-") as folder:
        authority = Authority(folder)
        openssl("genrsa", "-out", "token.key", "2048", cwd=folder)
        openssl("pkey", "-in", "token.key", "-pubout", "-out", "token.pub", cwd=folder)
        yield Files(authority.certificate, *authority.issue("server"), os.path.join(folder, "token"))


def start(binary: str, attack: Attack, is_secure: bool, files: Files) -> Server:
    flags: List[str] = ["--cert-file", files.certificate, "--key-file", files.key] if is_secure else []
    if attack.tokens == "jwt":
        flags += ["--auth-token", f"jwt,pub-key={files.token_key}.pub,priv-key={files.token_key}.key,sign-method=RS256"]
    return Server(binary, flags, credentials=credentials(files.authority) if is_secure else None)


def prepare(client: Client, attack: Attack) -> Tuple[Tuple[str, str], ...]:
    """Creates the data that an attack requires. Returns the metadata of the client's further calls."""
    client.call("KV/Put", key=b"k", value=b"v")
    client.call("KV/Put", key=LARGE_KEY, value=bytes(LARGE_SIZE))
    if not attack.tokens:
        return ()
    client.call("Auth/UserAdd", name=b"root", password=b"root")
    client.call("Auth/UserGrantRole", user=b"root", role=b"root")
    client.call("Auth/AuthEnable")
    return (("token", client.call("Auth/Authenticate", name=b"root", password=b"root")["token"].decode()),)


def under_attack(binary: str, name: str, is_secure: bool, files: Files, seconds: float) -> Outcome:
    attack = ATTACKS[name]
    timeout = 4 * seconds  # of a request; etcd fails to respond to some under attack
    with start(binary, attack, is_secure, files) as server, server.client() as client:
        metadata = prepare(client, attack)
        command = [sys.executable, "-m", "support.flooding", server.endpoint, name, str(seconds), str(CONNECTIONS), *(["tls"] if is_secure else [])]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as attacker:
            slowest, memory, errors, end = 0.0, 0, set(), float("inf")
            while (began := time.monotonic()) < end:
                for path, request in REQUESTS.items():
                    sent = time.monotonic()
                    code, text, _ = client.unary(path, request, timeout, metadata)
                    slowest = max(slowest, time.monotonic() - sent)
                    errors |= {text} if code else set()
                memory = max(memory, server.memory("RssAnon"))
                if end == float("inf") and attacker.poll() is not None:
                    end = time.monotonic() + AFTERWARDS
                time.sleep(max(0.0, INTERVAL - (time.monotonic() - began)))
            summary = attacker.communicate()[0].strip()
        return Outcome(slowest, memory, server.alive() and not errors, ", ".join([summary, *errors]))


def is_fast(martlet: Outcome, etcd: Outcome) -> bool:
    return martlet.is_available and martlet.slowest <= max(2 * etcd.slowest, FLOOR_SECONDS)


CASES = [pytest.param(name, is_secure, id=f"{name}{' over TLS' if is_secure else ''}") for name, attack in ATTACKS.items()
         for is_secure in ((True,) if attack.is_handshake else (False, True))]


@pytest.mark.parametrize(("name", "is_secure"), CASES)
def test_attack(name: str, is_secure: bool, files: Files) -> None:
    # The machine's other load can spoil a measurement.
    for seconds in (SECONDS, LONG_SECONDS, LONG_SECONDS):
        etcd, martlet = (under_attack(binary, name, is_secure, files, seconds) for binary in (ETCD, SERVER))
        if is_fast(martlet, etcd) and martlet.memory <= etcd.memory:
            break
    for server, outcome in (("etcd", etcd), ("Martlet", martlet)):
        note(f"{server}, {seconds} s: slowest request {outcome.slowest * 1e3:.0f} ms, {outcome.memory >> 20} MB; {outcome.summary}")
    check(f"{name}: other clients wait at most twice as long as with etcd", is_fast(martlet, etcd),
          f"{martlet.slowest:.3f} s instead of {etcd.slowest:.3f} s; {martlet.summary}")
    check(f"{name}: no more memory than etcd", martlet.memory <= MEMORY_TOLERANCE * etcd.memory, f"{martlet.memory >> 20} MB instead of {etcd.memory >> 20} MB")
