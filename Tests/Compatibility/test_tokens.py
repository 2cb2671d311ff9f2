"""Compares signed tokens (`--auth-token jwt`) with those of a real etcd 3.5.1. Servers with the same key accept each other's tokens."""
import base64
import hashlib
import hmac
import json
import os
import tempfile
import time

import pytest

from support.checks import check
from support.cluster import Cluster, Settings, kinds
from support.servers import ETCD, SERVER, Server, log_records, run, wait_until

RANGE, REQUEST = "/etcdserverpb.KV/Range", b"\x0a\x01k"
OLD_REVISION = (3, "etcdserver: revision of auth store is old")
KINDS = {"RS": "rsa", "PS": "rsa", "ES": "ec", "HS": "secret"}
METHODS = [kind + bits for kind in KINDS for bits in ("256", "384", "512")]


class Keys:
    """Key files by name."""

    def __init__(self, folder):
        self.folder = folder
        commands = {"rsa": ["genrsa", "2048"], "ed": ["genpkey", "-algorithm", "ed25519"], "other": ["genrsa", "2048"],
                    **{f"ec{bits}": ["ecparam", "-name", curve, "-genkey", "-noout"]
                       for bits, curve in (("256", "prime256v1"), ("384", "secp384r1"), ("512", "secp521r1"))}}
        for name, words in commands.items():
            code, _, err = run("openssl", *words[:1], *(["-out", self.path(name)] if words[0] != "ecparam" else []), *words[1:],
                               *(["-out", self.path(name)] if words[0] == "ecparam" else []))
            assert code == 0, err
            run("openssl", "pkey", "-in", self.path(name), "-pubout", "-out", self.path(name + ".pub"))
        self.secret = b"\xff\x00secret"
        with open(self.path("secret"), "wb") as file:
            file.write(self.secret)

    def path(self, name):
        return os.path.join(self.folder, name)

    def option(self, method, verifies_only=False, ttl="10m"):
        """Returns the value of --auth-token."""
        name = "ed" if method == "EdDSA" else KINDS[method[:2]] + (method[2:] if method[:2] == "ES" else "")
        private = "" if verifies_only else f",priv-key={self.path(name)}"
        public = "" if name == "secret" else f",pub-key={self.path(name)}.pub"
        return f"jwt,sign-method={method},ttl={ttl}{private}{public}"


@pytest.fixture(scope="module")
def keys():
    with tempfile.TemporaryDirectory(prefix="martlet-tokens-") as folder:
        yield Keys(folder)


def prepare(client):
    client.call("KV/Put", key=b"k", value=b"v")
    for name in (b"root", b"alice"):
        client.call("Auth/UserAdd", name=name, password=name)
    client.call("Auth/UserGrantRole", user=b"root", role=b"root")
    client.call("Auth/AuthEnable")


def authenticate(client, name=b"root"):
    return client.call("Auth/Authenticate", name=name, password=name)["token"].decode()


def outcome(client, token, key="token"):
    code, text = client.unary(RANGE, REQUEST, metadata=((key, token),))[:2]
    # The error of etcd 3.5.1 and of later versions for the same condition.
    return OLD_REVISION if text == "auth: revision in header is old" else (code, text)


@pytest.mark.parametrize("method", [*METHODS, "EdDSA"])
def test_algorithms(method, keys):  # pylint: disable=redefined-outer-name
    # etcd 3.5.1 does not support EdDSA yet.
    binaries = [SERVER, SERVER if method == "EdDSA" else ETCD]
    flags = ["--auth-token", keys.option(method), "--bcrypt-cost", "4"]
    with Server(binaries[0], flags) as first, Server(binaries[1], flags) as second, first.client() as ours, second.client() as theirs:
        prepare(ours)
        prepare(theirs)
        tokens = [authenticate(client) for client in (ours, theirs)]
        results = [outcome(client, token) for client in (ours, theirs) for token in tokens]
        check(f"{method}: servers accept each other's tokens", results == [(0, "")] * 4, results)
        results = [outcome(client, authenticate(client, b"alice")) for client in (ours, theirs)]
        check(f"{method}: permissions are those of the user", results == [(7, "etcdserver: permission denied")] * 2, results)
        header, claims = (json.loads(base64.urlsafe_b64decode(part + "==")) for part in tokens[0].split(".")[:2])
        expected = [json.loads(base64.urlsafe_b64decode(part + "==")) for part in tokens[1].split(".")[:2]]
        left = claims.pop("exp") - time.time()
        expected[1].pop("exp")
        check(f"{method}: the header and the claims are equal", [header, claims] == expected and 590 < left <= 601, f"{header} {claims} {expected} {left}")
        for client, token in zip((ours, theirs), tokens):
            client.unary("/etcdserverpb.Auth/RoleAdd", b"\x0a\x01r", metadata=(("token", token),))
        results = [outcome(client, token) for client in (ours, theirs) for token in tokens]
        check(f"{method}: a change of users or roles makes tokens outdated",
              set(results) == {OLD_REVISION}, results)
        if method[:2] != "HS":
            verifier = ["--auth-token", keys.option(method, verifies_only=True)]
            results = []
            for binary in binaries:
                with Server(binary, verifier) as server, server.client() as client:
                    prepare(client)
                    results.append((outcome(client, tokens[0]), client.rejection("Auth/Authenticate", name=b"root", password=b"root")))
            check(f"{method}: a server with only the public key accepts tokens, but creates none", results[0] == results[1] and results[0][0] == (0, ""),
                  results)


def signed(keys, claims, header='{"alg":"HS256","typ":"JWT"}', digest=hashlib.sha256, padding=False):  # pylint: disable=redefined-outer-name
    parts = [header.encode(), claims if isinstance(claims, bytes) else json.dumps(claims).encode()]
    text = b".".join(base64.urlsafe_b64encode(part).rstrip(b"" if padding else b"=") for part in parts)
    signature = hmac.new(keys.secret, text, digest).digest()
    return (text + b"." + base64.urlsafe_b64encode(signature).rstrip(b"=")).decode()


def test_other_tokens(keys):  # pylint: disable=redefined-outer-name
    """Sends tokens that no etcd creates. Both servers must accept and reject the same ones."""
    now = int(time.time())
    valid = {"username": "root", "revision": 4}
    claims = {
        "valid": valid, "long": {**valid, "groups": "x" * 75_000}, "an old revision": {**valid, "revision": 1},
        "a later revision": {**valid, "revision": 1000}, "expired": {**valid, "exp": now - 10}, "not expired": {**valid, "exp": now + 100},
        "expiry 0": {**valid, "exp": 0}, "a fraction": {**valid, "exp": now + 100.5}, "not valid yet": {**valid, "nbf": now + 100},
        "valid since": {**valid, "nbf": now - 100}, "an unknown user": {**valid, "username": "nobody"}, "an empty user": {**valid, "username": ""},
        "not JSON": b"{", "empty": b"", "twice": b'{"username":"x","username":"root","revision":4}'}
    # etcd 3.5.1 crashes because of these tokens, later versions reject them.
    crashing = {"no user": {"revision": 4}, "no revision": {"username": "root"}, "a user that is a number": {**valid, "username": 1},
                "a revision that is a text": {**valid, "revision": "4"}, "another case": {"Username": "root", "revision": 4}, "not an object": [1], "null": None}
    tokens = {name: signed(keys, value) for name, value in claims.items()}
    tokens.update({
        "another algorithm": signed(keys, valid, '{"alg":"HS384"}', hashlib.sha384), "no algorithm": signed(keys, valid, "{}"),
        "the algorithm none": signed(keys, valid, '{"alg":"none"}').rpartition(".")[0] + ".", "another type": signed(keys, valid, '{"alg":"HS256","typ":"x"}'),
        "no signature": signed(keys, valid).rpartition(".")[0], "an empty signature": signed(keys, valid).rpartition(".")[0] + ".",
        "a wrong signature": signed(keys, valid)[:-4] + "AAAA", "four parts": signed(keys, valid) + ".x", "a simple token": "abcdefghijklmnop.7",
        "two bearers": "Bearer Bearer " + signed(keys, valid), "an empty token": ""})
    flags, different = ["--auth-token", keys.option("HS256"), "--bcrypt-cost", "4"], []
    with Server(flags=flags) as server, Server(ETCD, flags) as etcd, server.client() as ours, etcd.client() as theirs:
        prepare(ours)
        prepare(theirs)
        for key in ("token", "authorization"):
            for name, token in tokens.items():
                expected, got = outcome(theirs, token, key), outcome(ours, token, key)
                if expected != got:
                    different.append(f"{name}: etcd {expected}, Martlet {got}")
        results = {name: outcome(ours, signed(keys, value)) for name, value in crashing.items()}
        check("tokens without etcd's claims are rejected", set(results.values()) == {(16, "etcdserver: invalid auth token")}, results)
        results = {outcome(ours, "Bearer " + tokens["valid"], key) for key in ("token", "authorization")}
        check("the prefix Bearer is accepted, as by later versions", results == {(0, "")}, results)
        check("a token of 100 kB is accepted", len(tokens["long"]) > 100_000 and outcome(ours, tokens["long"]) == (0, ""), outcome(ours, tokens["long"]))
        check(f"{len(tokens)} other tokens have the same result as with etcd 3.5.1", not different, "\n       ".join(different))
        with open(server.log, encoding="utf-8") as log:
            text = log.read()
        # Short parts, such as an empty signature, occur in any log.
        logged = [name for name, token in tokens.items() if any(len(part) > 8 and part in text for part in token.split("."))]
        check("the log contains no token", not logged, logged)


def start_errors(binary, option):
    """Returns the errors in the log of a server that does not start."""
    server = Server(binary, ["--auth-token", option])
    try:
        server.launch()
        wait_until(lambda: not server.alive() or "ready to serve" in server.log_tail(), 15)
        return server.process.poll(), [record["error"].lower() for record in log_records(server.log) if "error" in record]
    finally:
        server.close()


def test_invalid_options(keys):  # pylint: disable=redefined-outer-name
    private, public = f"priv-key={keys.path('rsa')}", f"pub-key={keys.path('rsa')}.pub"
    for option in ("jwt", "other", "simple,a", f"jwt,sign-method=XX,{private}", f"jwt,sign-method=none,{private}", "jwt,sign-method=RS256",
                   "jwt,sign-method=RS256,priv-key=/none", f"jwt,sign-method=RS256,{private},ttl=x", f"jwt,sign-method=RS256,{private},{private}",
                   "jwt,sign-method=RS256,priv-key", f"jwt,sign-method=ES256,{public}", f"jwt,sign-method=HS256,{public}",
                   f"jwt,sign-method=RS256,{private},pub-key={keys.path('ec256')}.pub"):
        expected, ours = start_errors(ETCD, option), start_errors(SERVER, option)
        check(f"the error for --auth-token {option.replace(keys.folder, '')} is etcd's", ours[0] == expected[0] == 1 and set(ours[1]) <= set(expected[1]) and ours[1],
              f"etcd {expected}, Martlet {ours}")


@pytest.mark.parametrize("leading", ["martlet", "etcd"])
def test_mixed_cluster(leading, keys):  # pylint: disable=redefined-outer-name
    flags = ["--auth-token", keys.option("ES256")]
    with Cluster([kinds(1)[0], "etcd", "etcd"], Settings(flags=flags)) as cluster:
        members = list(cluster.members)
        cluster.move_leader(members[leading == "etcd"])
        with members[0].client() as ours, members[1].client() as theirs:
            prepare(theirs)
            tokens = [authenticate(client) for client in (ours, theirs)]
            results = [outcome(client, token) for client in (ours, theirs) for token in tokens]
            check(f"{leading} leads: all members accept all tokens", results == [(0, "")] * 4, results)
