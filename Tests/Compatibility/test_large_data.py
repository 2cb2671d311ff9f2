"""Lists of many megabytes, and restarts with many keys."""
import base64
import json
import os
import socket
import urllib.request

from support.attacks import FIRST_BLOCK, START, call
from support.http2 import DATA, message
from support.messages import decode, encode
from support.servers import ETCD, SERVER, Server, log_records, wait_until

ALL_KEYS = {"key": b"\0", "range_end": b"\0"}


def write(client, values):
    """Writes a key for each value, a hundred at a time. Returns the last revision."""
    puts = [{"request_put": {"key": b"%06d" % number, "value": value}} for number, value in enumerate(values)]
    return [client.call("KV/Txn", success=puts[start:start + 100]) for start in range(0, len(puts), 100)][-1]["header"]["revision"]


def unread_list(server):
    """Returns a connection on which the response to a list waits."""
    host, port = server.endpoint.split(":")
    connection = socket.create_connection((host, int(port)), timeout=60)
    connection.sendall(START + call(1, FIRST_BLOCK, message(encode("etcdserverpb.RangeRequest", ALL_KEYS))))
    assert wait_until(lambda: len(connection.recv(2000, socket.MSG_PEEK)) == 2000)
    return connection


def read_list(connection):
    data, file = bytearray(), connection.makefile("rb")
    while len(data) < 5 + int.from_bytes(data[1:5], "big"):
        header = file.read(9)
        payload = file.read(int.from_bytes(header[:3], "big"))
        data += payload if header[3] == DATA else b""
    return [kv["value"] for kv in decode("etcdserverpb.RangeResponse", bytes(data[5:]))["kvs"]]


def test_a_list_is_not_affected_by_changes_while_it_is_sent():
    values = [os.urandom(100 if number % 3 == 0 else 15_000) for number in range(3000)]
    with Server() as server, server.client() as client:
        write(client, values)
        with urllib.request.urlopen(f"http://{server.endpoint}/v3/kv/range", b'{"key":"AA==","range_end":"AA==","limit":200}') as response:
            assert [base64.b64decode(kv["value"]) for kv in json.load(response)["kvs"]] == values[:200]
        with unread_list(server) as slow, unread_list(server):
            for _ in range(2):
                client.call("KV/Compact", revision=write(client, [bytes(9000)] * 3000), physical=True)
                client.call("Maintenance/Defragment", timeout=120)
            assert read_list(slow) == values
            assert server.stop() == 0  # the second response is still being sent


def test_lists_need_little_memory():
    with Server() as server, server.client() as client:
        write(client, [bytes(10_000)] * 10_000)
        server.stop()
        before = server.start().memory()
        with unread_list(server), unread_list(server):
            assert server.memory() - before < 20 << 20
        assert wait_until(lambda: server.metric("martlet_response_budget_used_bytes") == 0)


def test_restarts_use_the_saved_index():
    def restart(binary, stop):
        with server.client() as client:
            write(client, [os.urandom(4)] * 200)
            expected = client.call("KV/Range", limit=300, **ALL_KEYS)
        stop()
        server.command[0] = binary
        with server.start().client() as client:
            found = client.call("KV/Range", limit=300, **ALL_KEYS)
            assert (found["kvs"], found["count"]) == (expected["kvs"], 50_000)
        return [record["key-index"] for record in log_records(server.log) if "key-index" in record][-1]

    def commit_and_kill():
        with server.client() as client:
            client.call("KV/Compact", revision=100, physical=True)
        server.kill()

    with Server(ETCD) as server:
        with server.client() as client:
            write(client, [b"v"] * 50_000)
        assert restart(SERVER, server.stop) == "rebuilt"
        assert restart(SERVER, server.stop) == "loaded"
        assert restart(SERVER, commit_and_kill) == "updated"


def test_sigterm_while_the_member_starts():
    """The member becomes ready while its shutdown saves the index."""
    with Server() as server, server.client() as client:
        write(client, [b"v"] * 50_000)
        for _ in range(10):
            server.kill()
            server.launch()
            assert wait_until(server.is_listening, 30, 0.0005)
            assert server.stop() == 0, server.log_tail()
            server.start()
