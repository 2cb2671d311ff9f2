"""Tests startup, logs, rejected settings and shutdown, as operators and supervisors know them from etcd."""
import contextlib
import fcntl
import json
import os
import pathlib
import signal
import socket
import subprocess
import tempfile
import time
import urllib.request

import pytest

from support.checks import check
from support.cluster import Cluster, Settings
from support.http2 import headers, message
from support.http2_client import HTTP2Client, request_message
from support.kills import AnyMoment, Trial
from support.servers import ETCD, ETCDCTLS, SERVER, Server, environment, log_records, run, wait_until


def test_startup():
    with Server() as server:
        with open(server.log, encoding="utf-8") as log:
            text = log.read().splitlines()
        try:
            records = [json.loads(line) for line in text]
            errors = [line for line, record in zip(text, records) if not {"level", "ts", "msg"} <= record.keys()]
        except ValueError as error:
            records, errors = [], [str(error), *text[:3]]
        check("each line of the log is a JSON object with level, ts and msg", text and not errors, errors[:1])
        check("the server logs that it is ready to serve clients", any("ready to serve client requests" in record["msg"] for record in records), text[-3:])
        code, out, _ = run(SERVER, "--version")
        check("--version names etcd's version first", code == 0 and out.startswith("etcd Version: 3."), out[:100])


def test_rejected_settings():
    code, out, err = run(SERVER, "--no-such-flag")
    check("an unknown flag is rejected with a message", code != 0 and "no-such-flag" in out + err, f"{code}, {err[-200:]}")
    with Server() as server, server.client() as client:
        client.call("KV/Put", key=b"k", value=b"v")
        second = Server(data=server.data)
        process = subprocess.Popen(second.command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, env=environment(), cwd=second.folder)
        time.sleep(2)
        with second.client() as other:
            code = other.unary("/etcdserverpb.KV/Range", b"\x0a\x01k", timeout=2)[0]
        process.kill()
        process.wait()
        second.close()
        check("a second server with the same data serves no clients", code != 0)
        check("the first server continues", client.call("KV/Range", key=b"k")["kvs"][0]["value"] == b"v")


def test_locked_data():
    """Starts servers on a data directory that Martlet or a real etcd uses."""
    for holder in (SERVER, ETCD):
        name = "Martlet" if holder == SERVER else "a real etcd"
        with Server(holder) as first:
            second = Server(data=first.data)
            code, out, err = run(*second.command, seconds=20)
            second.close()
            records = [json.loads(line) for line in (out + err).splitlines() if line.startswith("{")]
            reason = [record.get("error", "") for record in records if record["level"] == "fatal"]
            check(f"data in use by {name}: a second server exits with 1 and the reason", code == 1 and any("in use by another process" in text for text in reason),
                  f"{code}, {reason or (out + err)[-300:]}")
    with Server() as first, tempfile.TemporaryDirectory() as folder:
        other = Server(ETCD, data=first.data)
        process = subprocess.Popen(other.command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, env=environment(), cwd=folder)
        time.sleep(1)
        with other.client() as client:
            code = client.unary("/etcdserverpb.KV/Range", b"\x0a\x01k", timeout=1)[0]
        process.kill()
        process.wait()
        other.close()
        check("a real etcd waits for data that Martlet uses", code != 0)


def test_users_in_the_data():
    """Starts Martlet on the data of a real etcd with authentication enabled."""
    with Server(ETCD) as holder:
        for words in (["put", "k", "v"], ["user", "add", "root:secret"], ["user", "grant-role", "root", "root"], ["auth", "enable"]):
            code, out, err = run(ETCDCTLS["3.5"], "--endpoints", holder.endpoint, *words)
            assert code == 0, out + err
        holder.stop()
        ours = Server(data=holder.data)
        ours.launch()
        get = [ETCDCTLS["3.5"], "--endpoints", ours.endpoint, "get", "k"]
        check("the password in a real etcd's data is valid", wait_until(lambda: run(*get, "--user", "root:secret")[1] == "k\nv\n", 20), ours.log_tail())
        code, out, err = run(*get)
        check("a request without a user is rejected", code != 0 and "user name is empty" in err, out + err)
        ours.close()


def test_v2_keys():
    """Starts Martlet on data with keys of the v2 API, in the log or in a snapshot. Like etcd 3.6, it must reject them."""
    for flags, text in (([], "detected disallowed v2 WAL"), (["--snapshot-count=5"], "detected disallowed custom content in v2store")):
        with Server(ETCD, flags=["--enable-v2", *flags]) as holder, holder.client() as client:
            request = urllib.request.Request(f"http://{holder.endpoint}/v2/keys/old", data=b"value=1", method="PUT")
            with urllib.request.urlopen(request) as response:
                response.read()
            for _ in range(10 if flags else 0):
                client.call("KV/Put", key=b"k", value=b"v")
            holder.stop()
            ours = Server(data=holder.data)
            code, out, err = run(*ours.command, seconds=20)
            ours.close()
            check(f"a directory with v2 keys is rejected: {text}", code == 1 and text in out + err, f"{code}, {(out + err)[-300:]}")
            with Server(flags=["--v2-deprecation=write-only-skip-check"], data=holder.data) as ours, ours.client() as reader:
                check("the check can be skipped, and all v3 writes remain", reader.call("KV/Put", key=b"k")["header"]["revision"] == (12 if flags else 2))


def test_a_file_name_that_is_not_utf8_does_not_prevent_a_start():
    with Server() as first:
        assert first.stop() == 0
        with open(os.fsencode(first.path("snap")) + b"/tmp\xff", "wb"), Server(data=first.data) as server, server.client() as client:
            client.call("KV/Put", key=b"k")


@pytest.mark.parametrize("mode", [0o700, 0o750])
def test_a_data_directory_that_others_can_read_is_reported(tmp_path, mode):
    tmp_path.chmod(mode)
    with Server(data=str(tmp_path)) as server:
        assert any("can be read by others (mode 750)" in record["msg"] for record in log_records(server.log)) == (mode == 0o750)


def test_limited_address_space():
    """Limits the address space with `ulimit -v`, so that the server reserves less of it for the store."""
    server = Server()
    server.command = ["sh", "-c", f'ulimit -v {8 << 20}; exec "$@"', "sh", *server.command]
    with server, server.client() as client:
        client.call("KV/Put", key=b"k", value=b"v")
        check("a server with limited address space works, and logs the maximum size of its store",
              any("ulimit -v" in record["msg"] for record in log_records(server.log)), server.log_tail())


def test_second_signal():
    """Sends a second signal while the server is shutting down. etcd ignores it, too."""
    with Server() as server, server.client() as client:
        client.call("KV/Put", key=b"k", value=b"v")
        # Both signals arrive while the process is paused.
        server.process.send_signal(signal.SIGSTOP)
        server.process.send_signal(signal.SIGTERM)
        server.process.send_signal(signal.SIGINT)
        server.process.send_signal(signal.SIGCONT)
        code = server.process.wait(20)
        check("the shutdown is completed after two signals", code == 0 and log_records(server.log)[-1]["msg"] == "stopped", code)


def test_warnings_of_slow_requests():
    """Logs all requests as slow ones. The log must contain keys, but no values."""
    flags = ["--warning-unary-request-duration=1ns", "--warning-apply-duration=1ns"]
    with Server(flags=flags) as server, server.client() as client:
        client.call("KV/Put", key=b"slow-key", value=b"secret-value")
        client.call("KV/Range", key=b"slow", range_end=b"slox")
        server.stop()
        with open(server.log, encoding="utf-8") as log:
            text = log.read()
        records = [json.loads(line) for line in text.splitlines()]
        slow = [record for record in records if record["msg"] == "request stats" and record["level"] == "warn"]
        by_method = {record["response type"]: record for record in slow}
        put, ranged = by_method.get("/etcdserverpb.KV/Put", {}), by_method.get("/etcdserverpb.KV/Range", {})
        check("slow requests are logged with keys and sizes", put.get("request content") == 'key:"slow-key" value_size:12 '
              and ranged.get("request content") == 'key:"slow" range_end:"slox" ' and put["request size"] == 24 and put["remote"].startswith("127.0.0.1:"), slow[-2:])
        check("slow applies are logged", any(record["msg"] == "apply request took too long" and record["level"] == "warn" for record in records))
        check("the log contains no values", "secret-value" not in text)


def make_holes(client):
    """Writes some megabytes that a defragmentation can free."""
    for number in range(300):
        revision = client.call("KV/Put", key=b"hole%d" % (number % 5), value=b"h" * 20_000)["header"]["revision"]
    client.call("KV/Compact", revision=revision, physical=True)


def test_log_of_defragmentations():
    """Compares the log records of a defragmentation with etcd's, and defragments at startup."""
    shapes = []
    for binary in (ETCD, SERVER):
        with Server(binary) as server, server.client() as client:
            make_holes(client)
            client.call("Maintenance/Defragment", timeout=30)
            records = {record["msg"]: record for record in log_records(server.log)}
            shapes.append([{field: type(value) for field, value in records.get(message, {}).items() if field not in ("ts", "caller")}
                           for message in ("defragmenting", "finished defragmenting directory")])
    check("a defragmentation is logged with etcd's fields", shapes[0] == shapes[1] and all(shapes[0]), shapes)
    diff, size = (records["finished defragmenting directory"][field] for field in ("current-db-size-bytes-diff", "current-db-size-bytes"))
    check("the logged sizes match", diff < -1_000_000 and records["defragmenting"]["current-db-size-bytes"] + diff == size, (diff, size))
    with Server(flags=["--bootstrap-defrag-threshold-megabytes=1"]) as server, server.client() as client:
        make_holes(client)
        server.stop()
        server.start()
        done = wait_until(lambda: [record for record in log_records(server.log) if record["msg"].startswith("finished defragmenting")], 20)
        check("the server defragments at startup if enough space can be freed", len(done) == 1 and done[0]["current-db-size-bytes"] < 1_000_000, done)


def test_shutdown_under_load():
    """Stops the server five times under load. All acknowledged writes must exist after each restart."""
    codes = []
    with Server() as server:
        trial = Trial(server, "stops")
        for _ in range(5):
            trial.round(AnyMoment(), lambda ended: codes.append(ended.stop()))
    check("the server exits with 0 after SIGTERM under load", codes == [0] * 5, codes)
    check("all acknowledged writes exist after each restart", not trial.errors, "; ".join(trial.errors[:3]))
    check("a watch received each acknowledged write once and in order", not trial.follower.errors, "; ".join(trial.follower.errors[:3]))


def fill(client, megabytes):
    for start in range(0, megabytes * 1000, 100):
        client.call("KV/Txn", success=[{"request_put": {"key": b"%07d" % number, "value": bytes(1000)}} for number in range(start, start + 100)])


def test_abandoned_hashes_delay_neither_snapshots_nor_the_shutdown():
    with Server() as server, server.client() as client:
        fill(client, 50)
        hash_keys = client.channel.unary_unary("/etcdserverpb.Maintenance/HashKV")
        for future in [hash_keys.future(b"", timeout=1) for _ in range(3000)]:
            future.exception()
        peer_port = int(server.command[server.command.index("--listen-peer-urls") + 1].rsplit(":", 1)[1])
        for _ in range(1000):
            with socket.create_connection(("127.0.0.1", peer_port)) as connection:
                connection.sendall(b"GET /members/hashkv HTTP/1.1\r\nHost: m\r\nContent-Length: 2\r\n\r\n{}")
        assert sum(len(data) for data in client.channel.unary_stream("/etcdserverpb.Maintenance/Snapshot")(b"", timeout=30)) > 50_000_000
        assert server.stop() == 0 and log_records(server.log)[-1]["msg"] == "stopped"


def test_a_snapshot_in_progress_is_completed_during_a_shutdown():
    with Server() as server, server.client() as client:
        fill(client, 30)
        blobs = client.channel.unary_stream("/etcdserverpb.Maintenance/Snapshot")(b"", timeout=30)
        next(blobs)
        server.process.send_signal(signal.SIGTERM)
        assert wait_until(lambda: not server.is_listening())
        assert sum(len(data) for data in blobs) > 30_000_000
        assert server.process.wait(20) == 0


def delay_shutdown(client):
    """Begins a call whose message is never completed."""
    client.open(headers(client.grpc_fields("KV/Range")), message(b"a", 0, 9))
    assert client.ping()


def test_a_slow_shutdown_lets_no_lease_expire():
    """The lease's holder cannot connect during the shutdown."""
    with Server() as server, HTTP2Client(server.endpoint) as stranger:
        delay_shutdown(stranger)
        with server.client() as client:
            client.call("Lease/LeaseGrant", ID=1, TTL=3)
            client.call("KV/Put", key=b"k", lease=1)
        assert server.stop() == 0
        server.start()
        with server.client() as client:
            assert client.call("KV/Range", key=b"k").get("kvs")


@pytest.mark.parametrize("front_end_count", [1, 3])
def test_renewals_continue_until_the_other_calls_have_ended(front_end_count):
    with Cluster(["martlet"] * 3, Settings(flags=(f"--grpc-front-ends={front_end_count}",))) as cluster:
        follower = cluster.followers()[0]
        with HTTP2Client(follower.endpoint) as stranger, HTTP2Client(follower.endpoint) as holder:
            delay_shutdown(stranger)
            holder.call("Lease/LeaseGrant", ID=1, TTL=60)
            stream = holder.start_call("Lease/LeaseKeepAlive", ID=1)
            watch = holder.start_call("Watch/Watch", create_request={"key": b"k"})
            assert holder.wait(lambda: stream.body and watch.body)
            follower.process.terminate()
            assert holder.finish(watch).grpc_status == (14, "etcdserver: server stopped")
            holder.write(stream, request_message("Lease/LeaseKeepAlive", ID=1))
            holder.wait(lambda: stream.is_closed or len(stream.messages("Lease/LeaseKeepAlive")) == 2)
            assert [response["TTL"] for response in stream.messages("Lease/LeaseKeepAlive")] == [60, 60]
            stranger.close()
            assert holder.finish(stream).grpc_status == (14, "etcdserver: server stopped")
        assert follower.process.wait(20) == 0


def test_a_renewal_after_the_time_to_live_succeeds_during_a_shutdown():
    with Server() as server, HTTP2Client(server.endpoint) as stranger, HTTP2Client(server.endpoint) as holder:
        delay_shutdown(stranger)
        holder.call("Lease/LeaseGrant", ID=1, TTL=3)
        stream = holder.start_call("Lease/LeaseKeepAlive", ID=1)
        assert holder.wait(lambda: stream.body)
        server.process.terminate()
        assert not holder.wait(lambda: stream.is_closed, 3.5)
        holder.write(stream, request_message("Lease/LeaseKeepAlive", ID=1))
        holder.wait(lambda: stream.is_closed or len(stream.messages("Lease/LeaseKeepAlive")) == 2)
        assert [response["TTL"] for response in stream.messages("Lease/LeaseKeepAlive")] == [3, 3]


def test_the_end_of_the_renewals_does_not_cut_a_response_of_their_connection():
    """The end of the response waits in the server's socket, which would answer the client's next frame with a reset after the exit."""
    with Server() as server, HTTP2Client(server.endpoint, receive_buffer=2048) as holder:
        holder.call("Lease/LeaseGrant", ID=1, TTL=60)
        holder.call("KV/Put", key=b"k", value=bytes(12_000))
        renewals = holder.start_call("Lease/LeaseKeepAlive", ID=1)
        assert holder.wait(lambda: renewals.body)
        response = holder.start_call("KV/Range", ends=True, key=b"k")
        assert holder.wait(lambda: response.blocks)
        server.process.terminate()
        assert wait_until(lambda: not server.is_listening())
        time.sleep(1.5)
        assert holder.ping() and holder.finish(response).grpc_status == (0, "")


def test_renewals_through_the_gateway_continue_during_a_shutdown():
    with Server() as server, server.client() as client, socket.create_connection(("127.0.0.1", int(server.endpoint.rsplit(":", 1)[1])), 20) as holder:
        def renew():
            holder.sendall(b'\x81\x88\0\0\0\0{"ID":1}')
            return holder.recv(4096)

        client.call("Lease/LeaseGrant", ID=1, TTL=60)
        holder.sendall(b"GET /v3/lease/keepalive HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
                       b"Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n\r\n")
        assert b" 101 " in holder.recv(4096) and b'"TTL":"60"' in renew()
        server.process.terminate()
        assert wait_until(lambda: not server.is_listening())
        assert b'"TTL":"60"' in renew()


def test_a_blocked_thread_does_not_prevent_the_exit(tmp_path):
    os.mkfifo(path := tmp_path / "audit")
    with open(os.open(path, os.O_RDONLY | os.O_NONBLOCK), "rb"), Server(flags=["--audit-log", str(path)]) as server, server.client() as client:
        for _ in range(1500):
            client.call("KV/Put", key=b"k")
        assert server.stop() == 0


def test_sigterm_ends_a_start_that_waits_for_a_file(tmp_path):
    os.mkfifo(path := tmp_path / "blocked")
    flags = ["--listen-client-urls", "https://127.0.0.1:0", "--cert-file", str(path), "--key-file", str(path)]
    with contextlib.closing(Server(flags=flags)) as server:
        server.launch()
        assert wait_until(lambda: "starting a Martlet server" in server.log_tail(20000))
        server.process.terminate()
        assert server.process.wait(20) == 0 and "exiting without waiting" in server.log_tail()


def test_sigterm_ends_a_start_whose_log_is_blocked():
    reader, writer = os.pipe()
    with open(reader, "rb"), open(writer, "wb"), contextlib.closing(Server()) as server:
        os.write(writer, bytes(fcntl.fcntl(writer, fcntl.F_GETPIPE_SZ)))
        server.process = subprocess.Popen(server.command, stderr=writer, env=environment(), cwd=server.folder)
        threads = pathlib.Path(f"/proc/{server.process.pid}/task")
        assert wait_until(lambda: any(b"signals" in name.read_bytes() for name in threads.glob("*/comm"))), "no thread waits for signals"
        server.process.terminate()
        assert server.process.wait(20) == 0


def test_sigterm_ends_a_bootstrap():
    """The other members accept connections, but never respond."""
    with contextlib.ExitStack() as stack:
        silent = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(4)]
        others = "".join(f",o{number}=http://127.0.0.1:{listener.getsockname()[1]}" for number, listener in enumerate(silent))
        server = Server(flags=["--initial-cluster-state=existing"])
        stack.callback(server.close)
        server.command[server.command.index("--initial-cluster") + 1] += others
        server.launch()
        assert wait_until(server.is_listening)
        assert server.stop() == 0 and not os.path.exists(server.path("wal")), server.log_tail()
