"""Measures a server under one of the ATTACKS, while another client sends a put and a get every 100 ms."""
import contextlib
import os
import re
import subprocess
import sys
import tempfile
import time
from typing import Dict, Iterator, List, NamedTuple, Tuple

from support.attacks import ATTACKS, LARGE_KEY, LARGE_SIZE, Attack
from support.certificates import Authority, credentials, openssl
from support.messages import encode
from support.servers import ROOT, Client, Server

CONNECTIONS = 4
AFTERWARDS = 0.5  # the server cleans up after the connections, which may block others as well
INTERVAL = 0.1
TIMEOUT_SECONDS = 40  # of a request; etcd fails to respond to some under attack
REQUESTS: Dict[str, bytes] = {"/etcdserverpb.KV/Put": encode("etcdserverpb.PutRequest", {"key": b"k", "value": b"v"}),
                              "/etcdserverpb.KV/Range": encode("etcdserverpb.RangeRequest", {"key": b"k"})}
# The name of an attack and whether it uses TLS, by title.
CASES: Dict[str, Tuple[str, bool]] = {f"{name}{' over TLS' if is_secure else ''}": (name, is_secure) for name, attack in ATTACKS.items()
                                      for is_secure in ((True,) if attack.is_handshake else (False, True))}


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
    regions: str  # sizes of the heap and of the other large anonymous mappings, after the attack


@contextlib.contextmanager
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
    return (("token", enable_authentication(client)),) if attack.tokens else ()


def enable_authentication(client: Client) -> str:
    """Returns a token of the user root."""
    client.call("Auth/UserAdd", name=b"root", password=b"root")
    client.call("Auth/UserGrantRole", user=b"root", role=b"root")
    client.call("Auth/AuthEnable")
    return client.call("Auth/Authenticate", name=b"root", password=b"root")["token"].decode()


def large_regions(server: Server) -> str:
    """Shows whether the memory is in the heap of the main thread or in the arenas of others."""
    with open(f"/proc/{server.process.pid}/smaps", encoding="utf-8") as file:
        regions = re.findall(r"(?ms)^[0-9a-f]+-(?:\S+ +){5}(\S*).*?^Anonymous: +(\d+) kB", file.read())
    return ", ".join(f"{name or 'unnamed'} {int(size) >> 10} MB" for name, size in regions if int(size) >= 1024)


def under_attack(binary: str, name: str, is_secure: bool, files: Files, seconds: float) -> Outcome:
    attack = ATTACKS[name]
    with start(binary, attack, is_secure, files) as server, server.client() as client:
        metadata = prepare(client, attack)
        command = [sys.executable, "-m", "support.flooding", server.endpoint, name, str(seconds), str(CONNECTIONS), *(["tls"] if is_secure else [])]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, cwd=os.path.join(ROOT, "Tests", "Compatibility")) as attacker:
            slowest, memory, errors, end = 0.0, 0, set(), float("inf")
            while (began := time.monotonic()) < end:
                for path, request in REQUESTS.items():
                    sent = time.monotonic()
                    code, text, _ = client.unary(path, request, TIMEOUT_SECONDS, metadata)
                    slowest = max(slowest, time.monotonic() - sent)
                    errors |= {text} if code else set()
                memory = max(memory, server.memory("RssAnon"))
                if end == float("inf") and attacker.poll() is not None:
                    end = time.monotonic() + AFTERWARDS
                time.sleep(max(0.0, INTERVAL - (time.monotonic() - began)))
            summary = attacker.communicate()[0].strip()
        if attacker.returncode or not summary:
            raise RuntimeError(f"the attack '{name}' did not complete: exit code {attacker.returncode}, summary {summary!r}")
        return Outcome(slowest, memory, server.alive() and not errors, ", ".join([summary, *errors]), large_regions(server) if server.alive() else "")
