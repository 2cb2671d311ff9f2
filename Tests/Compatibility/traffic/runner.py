"""Runs the steps of a plan with a server. Each server has its own process, so that both work at the same time."""
import queue
import threading
import time
from typing import Callable, Dict, List, Optional, Tuple

import grpc

from support.messages import SCHEMA, decode, encode, raw_fields
from support.servers import Server, wait_until
from traffic.cases import AssignedID, Step

Raw = Tuple[int, str, object]  # code, text, and bytes (a list of them for a stream)
PATIENCE = 4.0  # seconds to wait for an expected response
SHORT = 0.2  # seconds to wait for an unexpected response
MEMBER_CHANGES = {f"Cluster/Member{change}" for change in ("Add", "Remove", "Update", "Promote")}


def finish_member_change(client) -> None:
    """Returns when a leader accepts the next membership change.

    etcd responds to a change before its Raft has recorded the end, and drops another change until then ("ignoring conf change"). Its next round of Raft
    starts only afterwards, and a linearizable read needs such a round, even if the read is denied."""
    client.unary("/etcdserverpb.KV/Range", encode("etcdserverpb.RangeRequest", {"key": b"barrier"}))


class WatchStream:
    """Records a watch stream: responses without events in order, and the encoded events of each watcher in order."""

    def __init__(self, channel: grpc.Channel) -> None:
        self.requests: "queue.Queue[Optional[bytes]]" = queue.Queue()
        self.controls: List[bytes] = []
        self.events: Dict[int, List[bytes]] = {}
        self.fragmented, self.received, self.end = set(), 0, None  # type: set, int, Optional[Tuple[int, str]]
        self.changed = threading.Condition()
        self.call = channel.stream_stream("/etcdserverpb.Watch/Watch")(iter(self.requests.get, None))
        threading.Thread(target=self.read, daemon=True).start()

    def read(self) -> None:
        end = (0, "")
        try:
            for response in self.call:
                self.take(response)
        except grpc.RpcError as error:
            end = (error.code().value[0], error.details() or "")
        with self.changed:
            self.end = end
            self.changed.notify_all()

    def take(self, response: bytes) -> None:
        identity, events, control, fragment = 0, [], False, False
        for number, _, value in raw_fields(response):
            if number == 2:
                identity = value - (1 << 64) if value >> 63 else value
            elif number == 11:
                events.append(value)
            elif number == 7:
                fragment = bool(value)
            elif number in (3, 4, 5):
                control = True
        with self.changed:
            if events:
                self.events.setdefault(identity, []).extend(events)
                self.received += len(events)
                if fragment:
                    self.fragmented.add(identity)
            if control or not events:
                self.controls.append(response)
            self.changed.notify_all()

    def wait(self, ready: Callable[[], bool], seconds: float) -> None:
        with self.changed:
            self.changed.wait_for(lambda: ready() or self.end is not None, seconds)

    def status(self) -> Tuple[int, str]:
        return self.end or (0, "")

    def take_controls(self, most: int) -> List[bytes]:
        with self.changed:
            taken, self.controls = self.controls[:most], self.controls[most:]
        return taken

    def take_events(self) -> List[dict]:
        with self.changed:
            taken = [{"watch_id": identity, "events": events, **({"fragmented": True} if identity in self.fragmented else {})}
                     for identity, events in sorted(self.events.items())]
            if self.controls:
                taken.append({"unexpected": self.controls})
            self.controls, self.events, self.received, self.fragmented = [], {}, 0, set()
        return taken

    def close(self) -> None:
        self.call.cancel()
        self.requests.put(None)


class Runner:
    """`assigned`: the IDs that this server has assigned, by their names in the plan."""

    def __init__(self, server: Server) -> None:
        self.client = server.client()
        self.assigned: Dict[str, int] = {"member": self.client.call("Maintenance/Status")["header"]["member_id"]}
        self.streams: Dict[str, WatchStream] = {}
        self.calls: Dict[str, grpc.Future] = {}
        self.tokens: Dict[str, str] = {"invalid": "nonsense"}

    def metadata(self, step: Step) -> Tuple[Tuple[str, str], ...]:
        return (("token", self.tokens[step.user]),) if step.user in self.tokens else ()

    def resolve(self, value: object) -> object:
        if isinstance(value, AssignedID):
            number = self.assigned.get(value.name, 0)
            return number if value.prefix is None else value.prefix + b"%x" % number
        if isinstance(value, dict):
            return {name: self.resolve(item) for name, item in value.items()}
        return [self.resolve(item) for item in value] if isinstance(value, list) else value

    def encoded(self, step: Step, fields: object = None) -> bytes:
        return encode(SCHEMA.methods[step.path][0], self.resolve(step.fields if fields is None else fields))

    def perform(self, step: Step) -> Raw:
        return getattr(self, step.action)(step)

    # Unary calls

    def call(self, step: Step) -> Raw:
        if step.path.removeprefix("/etcdserverpb.") in MEMBER_CHANGES:
            finish_member_change(self.client)
        response = self.client.unary(step.path, self.encoded(step), timeout=20, metadata=self.metadata(step))
        if step.stream and response[0] == 0:
            message = decode(SCHEMA.methods[step.path][1], response[2])
            self.assigned[step.stream] = message["ID"] if "ID" in message else int(message["key"].rpartition(b"/")[2], 16)
        return response

    def login(self, step: Step) -> Raw:
        """Authenticates a user, whose later requests contain the new token."""
        response = self.client.unary(step.path, self.encoded(step))
        if response[0] == 0:
            self.tokens[step.user] = decode(SCHEMA.methods[step.path][1], response[2])["token"].decode()
        return response[0], response[1], b""

    def begin(self, step: Step) -> Raw:
        self.calls[step.stream] = self.client.channel.unary_unary(step.path).future(self.encoded(step), timeout=20)
        return 0, "", b""

    def cancel(self, step: Step) -> Raw:
        """Cancels a pending call. The status code is the client's own, unless the call has already ended."""
        call = self.calls.pop(step.stream)
        call.cancel()
        return (1, "", b"") if call.cancelled() else (-1, "the call had already ended", b"")

    def finish(self, step: Step) -> Raw:
        try:
            return 0, "", self.calls.pop(step.stream).result()
        except grpc.RpcError as error:
            return error.code().value[0], error.details() or "", b""

    def wait_for_count(self, step: Step, ready: Callable[[int], bool]) -> Raw:
        is_ready = wait_until(lambda: ready(self.client.call("KV/Range", count_only=True, **step.fields).get("count", 0)), 20)
        return (0, "", b"") if is_ready else (-1, f"timeout of {step.description()}", b"")

    def until_gone(self, step: Step) -> Raw:
        return self.wait_for_count(step, lambda count: count == 0)

    def until_there(self, step: Step) -> Raw:
        return self.wait_for_count(step, lambda count: count > 0)

    def pause(self, step: Step) -> Raw:
        time.sleep(step.count / 1000)
        return 0, "", b""

    # Streams

    def exchange(self, step: Step) -> Raw:
        return self.client.stream(step.path, [self.encoded(step, fields) for fields in step.fields], metadata=self.metadata(step))

    def snapshot(self, step: Step) -> Raw:
        """Returns a summary of a snapshot, because the file itself differs between runs."""
        blobs, total, last, versions = 0, 0, 0, set()
        try:
            for response in self.client.channel.unary_stream(step.path)(self.encoded(step), timeout=60):
                message = decode("etcdserverpb.SnapshotResponse", response)
                blobs, last = blobs + 1, len(message.get("blob", b""))
                total += last
                versions.add(message.get("version", b""))
        except grpc.RpcError as error:
            return error.code().value[0], error.details() or "", {}
        return 0, "", {"several": blobs > 1, "last": last, "remainder": total % 512, "versions": sorted(versions)}

    def observe(self, step: Step) -> Raw:
        self.calls[step.stream] = self.client.channel.unary_stream(step.path)(self.encoded(step), timeout=20)
        return self.observe_more(step)

    def observe_more(self, step: Step) -> Raw:
        try:
            return 0, "", [next(self.calls[step.stream]) for _ in range(step.count)]
        except StopIteration:
            return -1, "the stream ended", []
        except grpc.RpcError as error:
            return error.code().value[0], error.details() or "", []

    def observe_end(self, step: Step) -> Raw:
        self.calls.pop(step.stream).cancel()
        return 0, "", b""

    def watch(self, step: Step) -> Raw:
        stream = self.streams.get(step.stream) or self.streams.setdefault(step.stream, WatchStream(self.client.channel))
        stream.requests.put(self.encoded(step))
        if step.count:
            wanted = abs(step.count)
            stream.wait(lambda: len(stream.controls) >= wanted, PATIENCE if step.count > 0 else SHORT)
        return (*stream.status(), stream.take_controls(abs(step.count)))

    def collect(self, step: Step) -> Raw:
        stream = self.streams[step.stream]
        stream.wait(lambda: stream.received >= step.count, PATIENCE)
        return (*stream.status(), stream.take_events())

    def close(self, step: Step) -> Raw:
        stream = self.streams.pop(step.stream, None)
        if stream:
            stream.close()
        return 0, "", b""

    def half_close(self, step: Step) -> Raw:
        self.streams[step.stream].requests.put(None)
        return 0, "", b""

    def end(self) -> None:
        for stream in self.streams.values():
            stream.close()
        self.client.close()


def crash_reason(server: Server) -> str:
    """Returns the reason why a server crashed from its log."""
    with open(server.log, encoding="utf-8", errors="replace") as log:
        text = log.read()
    return text[text.rfind("panic: "):][:1200] if "panic: " in text else text[-1200:]


# etcd 3.5.1 sometimes crashes while it reads past events for a watch, because it uses released memory. The chapter is then repeated.
KNOWN_CRASH = "kvsToEvents"
Record = Tuple[List[Raw], Dict[str, int], List[float], str]


def run_chapter(binary: str, flags: List[str], steps: List[Step], attempts: int = 3) -> Record:
    """Runs a chapter with a new server. Returns its responses, the IDs it assigned, the seconds at its start and after each step, and the end of its log if it crashed."""
    record = attempt(binary, flags, steps)
    return run_chapter(binary, flags, steps, attempts - 1) if KNOWN_CRASH in record[3] and attempts > 1 else record


def attempt(binary: str, flags: List[str], steps: List[Step]) -> Record:
    responses: List[Raw] = []
    seconds = [0.0]
    with Server(binary, flags=flags) as server:
        runner, began = Runner(server), time.monotonic()
        try:
            for step in steps:
                try:
                    responses.append(runner.perform(step))
                except Exception as error:  # recorded as a response, which will differ from the other server's
                    responses.append((-1, f"{type(error).__name__}: {error}", b""))
                seconds.append(time.monotonic() - began)
                if not server.alive():
                    break
        finally:
            runner.end()
        return responses, runner.assigned, seconds, "" if server.alive() else crash_reason(server)
