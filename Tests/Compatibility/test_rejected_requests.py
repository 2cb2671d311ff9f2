"""Sends hundreds of invalid requests, each of which violates one rule, to each real etcd release and to Martlet. Codes and texts must be equal, except for the
differences in `rejected/differences.txt`. After each request, Martlet must serve other clients."""
import os
from typing import Callable, Iterator, Tuple

import pytest

from rejected import combined, extreme, malformed, misuse
from support.checks import check, note
from support.messages import SCHEMA, encode, same_text
from support.servers import RELEASES, SERVER, Client, Server, etcd_program, flags_like, is_since
from traffic.cases import shorten
from traffic.comparison import Allowed

LIST = os.path.join(os.path.dirname(os.path.abspath(__file__)), "rejected", "differences.txt")
NamedCall = Tuple[str, Callable[[Client], Tuple[int, str]]]


def requests() -> Iterator[NamedCall]:
    for name, path, data in [*malformed.requests(), *malformed.nested_requests()]:
        yield name, lambda client, path=path, data=data: client.unary(path, data)[:2]
    for name, method, fields in [*extreme.requests(), *combined.requests()]:
        path = malformed.path_of(method)
        data = encode(SCHEMA.methods[path][0], fields)
        yield name, lambda client, path=path, data=data: client.unary(path, data, timeout=30)[:2]
    yield from misuse.streams()
    yield from misuse.metadata()


def prepare(client: Client) -> None:
    """Creates a key, a lease and a compacted revision, which the requests refer to."""
    client.call("Lease/LeaseGrant", TTL=5000, ID=77)
    for number in range(20):
        client.call("KV/Put", key=b"k", value=b"%d" % number)
    client.call("KV/Compact", revision=15, physical=True)


def serves(server: Server, client: Client) -> bool:
    return server.alive() and client.unary(misuse.RANGE, b"\x0a\x01k", timeout=10)[0] == 0


@pytest.fixture(scope="module", name="servers", params=RELEASES)
def servers_fixture(request) -> Iterator[Tuple[str, Server, Server]]:
    """A release, an etcd of this release, and Martlet."""
    with Server(etcd_program(request.param)) as etcd, Server(SERVER, flags_like(request.param)) as server:
        yield request.param, etcd, server


def test_invalid_requests(servers) -> None:
    release, etcd, server = servers
    allowed, errors, unserved, count, rejected = Allowed(LIST, release), [], [], 0, 0
    with etcd.client() as one, server.client() as other, server.client() as other_client:
        for client in (one, other):
            prepare(client)
        for name, call in requests():
            a, b = call(one), call(other)
            count, rejected = count + 1, rejected + (a[0] != 0)
            outcomes = [f"{code} {text}".strip() for code, text in (a, b)]
            if (a[0] != b[0] or not same_text(a[1], b[1])) and not allowed.allows(name, ("status", *outcomes)):
                errors.append(f"{name}: etcd {release} {shorten(outcomes[0])}, Martlet {shorten(outcomes[1])}")
            serves(etcd, one)  # etcd ignores a membership change until the previous one is complete, which this read ensures
            if not serves(server, other_client):
                unserved.append(name)
                break
    for text in errors[:int(os.environ.get("SHOWN", "12"))]:
        note(text)
    check(f"{count} invalid requests ({rejected} rejected) have the code and text of etcd {release}, except for {sum(allowed.used.values())} listed differences", not errors, f"{len(errors)} differ")
    check(f"other clients are served after each of {count} invalid requests", not unserved, f"not after {unserved}")
    allowed.check_all_used()
    check("the real etcd is running", etcd.alive(), etcd.log_tail())


def test_requests_without_space(servers) -> None:
    """Sends requests during a NOSPACE alarm. In a cluster of both kinds, all members must reject the same entries, or their keys would differ."""
    release, etcd, server = servers
    put = {"request_put": {"key": b"s"}}
    requests_ = {
        "a put": ("KV/Put", {"key": b"s"}), "a transaction with a put": ("KV/Txn", {"success": [put]}),
        "a transaction with a put in the other branch": ("KV/Txn", {"failure": [put]}),
        "a transaction with a nested put": ("KV/Txn", {"success": [{"request_txn": {"success": [put]}}]}),
        "a transaction that reads": ("KV/Txn", {"success": [{"request_range": {"key": b"s"}}]}),
        "a deletion": ("KV/DeleteRange", {"key": b"s"}), "a lease": ("Lease/LeaseGrant", {"TTL": 60})}
    found = []
    for member in (etcd, server):
        with member.client() as client:
            client.call("Maintenance/Alarm", action=1, memberID=1, alarm=1)
            found.append({name: client.unary(malformed.path_of(method), encode(SCHEMA.methods[malformed.path_of(method)][0], fields))[:2]
                          for name, (method, fields) in requests_.items()})
            client.call("Maintenance/Alarm", action=2, memberID=1, alarm=1)
    if not is_since(release, "3.5.33, 3.6.14, 3.7.1"):  # earlier releases overlook nested puts
        found[0]["a transaction with a nested put"] = found[0]["a put"]
    different = [f"{name}: {found[0][name]}, {found[1][name]}" for name in requests_ if found[0][name] != found[1][name]]
    check("a NOSPACE alarm rejects the same requests as in etcd", not different, different)


def test_invalid_http2(server: Server) -> None:
    """Sends invalid HTTP/2 frames."""
    unserved, count = [], 0
    with server.client() as other_client:
        for name, data in misuse.raw():
            misuse.send_raw(server, data)
            count += 1
            if not serves(server, other_client):
                unserved.append(name)
                break
    check(f"other clients are served after each of {count} requests in invalid HTTP/2", not unserved, f"not after {unserved}")


def test_requests_that_stop_etcd(server: Server) -> None:
    """Sends requests that crash a real etcd: the first two 3.6.14, the third 3.5.1. Martlet must reject them."""
    with server.client() as client:
        client.call("KV/Put", key=b"z", value=b"v")
        for name, method, fields, code in [
                ("an alarm with an unknown action", "Maintenance/Alarm", {"action": 3, "memberID": 1, "alarm": 1}, None),
                ("a transaction that deletes a key and then puts it with ignore_value", "KV/Txn", {"success": [
                    {"request_delete_range": {"key": b"y", "range_end": b"\0"}}, {"request_put": {"key": b"z", "ignore_value": True}}]}, None),
                ("a transaction that deletes a key and then puts it with ignore_lease", "KV/Txn", {"success": [
                    {"request_delete_range": {"key": b"y", "range_end": b"\0"}}, {"request_put": {"key": b"z", "value": b"w", "ignore_lease": True}}]}, None),
                ("a range with an unknown sort target", "KV/Range", {"key": b"a", "range_end": b"z", "sort_target": 9}, 3)]:
            path = malformed.path_of(method)
            got, text, _ = client.unary(path, encode(SCHEMA.methods[path][0], fields))
            check(f"{name}: rejected, and other clients are served", (got == code if code else got != 0) and serves(server, client), f"code {got} {text}")
        check("the rejected transactions have no effect", client.call("KV/Range", key=b"z")["kvs"][0]["value"] == b"v")
    check("Martlet is running", server.alive(), server.log_tail())
