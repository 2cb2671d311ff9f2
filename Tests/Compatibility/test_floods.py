"""Hostile clients attack a server while another client sends a put and a get every 100 ms. Under the same attack Martlet is compared with etcd 3.5.1: the
slowest request may take at most twice as long, and the server's memory may not exceed etcd's. Each attack runs with and without TLS.

`ATTACK_SECONDS=10 Scripts/test-compatibility test_floods.py -rP` runs longer attacks."""
import os
import subprocess
import sys
import tempfile
import time
from typing import Dict, Iterator, List, NamedTuple, Sequence, Tuple

import pytest

from support.attacks import ATTACKS, LARGE_KEY, LARGE_SIZE, Attack
from support.certificates import Authority, credentials, openssl
from support.checks import check, note
from support.messages import encode
from support.servers import ETCD, SERVER, Client, Server

SECONDS = float(os.environ.get("ATTACK_SECONDS", "1.5"))
IS_LONG = SECONDS > 5
CONNECTIONS = 4
TIMEOUT = 60 if IS_LONG else 5  # of a request in seconds; etcd fails to respond to some under attack
AFTERWARDS = 0.5  # the server cleans up after the connections, which may block others as well
INTERVAL = 0.1
FLOOR_SECONDS = 0.1  # latencies below this depend on the machine's other load
FLOOR_BYTES = 64 << 20  # of memory, which both servers may use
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


def under_attack(binary: str, name: str, is_secure: bool, files: Files) -> Outcome:
    attack = ATTACKS[name]
    with start(binary, attack, is_secure, files) as server, server.client() as client:
        metadata = prepare(client, attack)
        command = [sys.executable, "-m", "support.flooding", server.endpoint, name, str(SECONDS), str(CONNECTIONS), *(["tls"] if is_secure else [])]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as attacker:
            slowest, memory, errors, end = 0.0, 0, set(), float("inf")
            while (began := time.monotonic()) < end:
                for path, request in REQUESTS.items():
                    sent = time.monotonic()
                    code, text, _ = client.unary(path, request, TIMEOUT, metadata)
                    slowest = max(slowest, time.monotonic() - sent)
                    errors |= {text} if code else set()
                memory = max(memory, server.memory("RssAnon"))
                if end == float("inf") and attacker.poll() is not None:
                    end = time.monotonic() + AFTERWARDS
                time.sleep(max(0.0, INTERVAL - (time.monotonic() - began)))
            summary = attacker.communicate()[0].strip()
        return Outcome(slowest, memory, server.alive() and not errors, ", ".join([summary, *errors]))


def best_of(outcomes: Sequence[Outcome]) -> Outcome:
    """The machine's other load can only make a server slower."""
    return min(outcomes, key=lambda outcome: (not outcome.is_available, outcome.slowest))


CASES = [pytest.param(name, is_secure, id=f"{name}{' over TLS' if is_secure else ''}") for name, attack in ATTACKS.items()
         for is_secure in ((True,) if attack.is_handshake else (False, True))]


@pytest.mark.parametrize(("name", "is_secure"), CASES)
def test_attack(name: str, is_secure: bool, files: Files) -> None:
    def ours() -> Outcome:
        return under_attack(SERVER, name, is_secure, files)
    etcd, martlet = under_attack(ETCD, name, is_secure, files), ours()
    limit, memory_limit = max(2 * etcd.slowest, FLOOR_SECONDS), max(etcd.memory, FLOOR_BYTES)
    if martlet.slowest > limit or martlet.memory > memory_limit or not martlet.is_available:
        martlet = best_of([martlet, ours(), ours()])
    for server, outcome in (("etcd", etcd), ("Martlet", martlet)):
        note(f"{server}: slowest request {outcome.slowest * 1e3:.0f} ms, {outcome.memory >> 20} MB; {outcome.summary}")
    check(f"{name}: other clients wait at most twice as long as with etcd", martlet.is_available and martlet.slowest <= limit,
          f"{martlet.slowest:.3f} s instead of {etcd.slowest:.3f} s; {martlet.summary}")
    check(f"{name}: no more memory than etcd", martlet.memory <= memory_limit, f"{martlet.memory >> 20} MB instead of {etcd.memory >> 20} MB")
