"""Clients that behave like Kubernetes' API server: optimistic transactions, paginated lists, and a watch cache for each resource."""
import queue
import random
import threading
import time
from typing import Dict, List, NamedTuple, Optional

import grpc

from support.messages import SCHEMA, decode, encode
from support.servers import Client
from support.watch_recorder import WATCH, digest

PAGE = 100  # objects per page of a list
UNAVAILABLE_CODES = {grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.CANCELLED, grpc.StatusCode.DEADLINE_EXCEEDED}


class Unavailable(Exception):
    """The server is unavailable."""


class Rejected(Exception):
    """The server rejected the request."""


class Caller:
    """Sends requests, and distinguishes an unavailable server from a rejection."""

    def __init__(self, endpoint: str) -> None:
        self.client = Client(endpoint)

    def call(self, method: str, **fields: object) -> dict:
        path = "/etcdserverpb." + method
        request, response = SCHEMA.methods[path][:2]
        code, text, data = self.client.unary(path, encode(request, fields), timeout=10)
        # As in etcd, a leader drops proposals while it transfers its leadership.
        if code in (1, 4, 14) or (code == 2 and ("context" in text or text == "raft proposal dropped")):
            raise Unavailable(text)
        if code:
            raise Rejected(f"{method}: {code} {text}")
        return decode(response, data)

    def list(self, prefix: bytes, keys_only: bool = False, revision: int = 0) -> "Listing":
        """Returns all objects of a resource, read in pages at one revision. The default is the revision of the first page."""
        start, end, objects = prefix, prefix[:-1] + bytes([prefix[-1] + 1]), {}
        while True:
            page = self.call("KV/Range", key=start, range_end=end, limit=PAGE, revision=revision, keys_only=keys_only)
            revision = revision or page["header"]["revision"]
            for kv in page.get("kvs", []):
                objects[kv["key"]] = CachedObject(kv["mod_revision"], kv["version"], digest(kv.get("value", b"")))
            if not page.get("more"):
                return Listing(revision, objects)
            start = page["kvs"][-1]["key"] + b"\0"


class CachedObject(NamedTuple):
    revision: int
    version: int
    value: bytes


class Listing(NamedTuple):
    revision: int
    objects: Dict[bytes, CachedObject]


class Tally:
    """Counts events and collects errors."""

    def __init__(self) -> None:
        self.counts: Dict[str, int] = {}
        self.errors: List[str] = []
        self.lock = threading.Lock()

    def add(self, name: str, count: int = 1) -> None:
        with self.lock:
            self.counts[name] = self.counts.get(name, 0) + count

    def fail(self, text: str) -> None:
        with self.lock:
            self.errors.append(text)


class Writer(threading.Thread):
    """Creates, updates and deletes objects of one resource with optimistic transactions, and sometimes lists them."""

    def __init__(self, endpoint: str, tally: Tally, prefix: bytes, count: int, sizes: List[int], rate: float, seed: str, seconds_to_live: int = 0) -> None:
        super().__init__(daemon=True)
        self.caller, self.tally, self.prefix, self.count, self.sizes, self.rate = Caller(endpoint), tally, prefix, count, sizes, rate
        self.random, self.seconds_to_live, self.running = random.Random(seed), seconds_to_live, True
        self.lease, self.lease_until = 0, 0.0

    def run(self) -> None:
        while self.running:
            began = time.monotonic()
            try:
                self.write()
            except Unavailable:
                time.sleep(0.1)
            except Rejected as error:
                if "lease not found" not in str(error):  # the lease has just expired
                    self.tally.fail(str(error))
                self.lease_until = 0
            time.sleep(max(0.0, self.random.expovariate(self.rate) - (time.monotonic() - began)))

    def current_lease(self) -> int:
        """Returns a lease that is shared by all writes of a few seconds, as Kubernetes does for events."""
        if self.seconds_to_live and time.monotonic() > self.lease_until:
            self.lease = self.caller.call("Lease/LeaseGrant", TTL=self.seconds_to_live)["ID"]
            self.lease_until = time.monotonic() + 3
            self.tally.add("leases granted")
        return self.lease

    def write(self) -> None:
        key = self.prefix + b"namespace-%d/object-%04d" % (self.random.randrange(5), self.random.randrange(self.count))
        chance = self.random.random()
        if chance < 0.04:
            self.tally.add("objects listed", len(self.caller.list(self.prefix).objects))
            return
        kvs = self.caller.call("KV/Range", key=key).get("kvs", [])
        value = self.random.getrandbits(64).to_bytes(8, "big") * (self.random.choice(self.sizes) // 8)
        put = {"request_put": {"key": key, "value": value, "lease": self.current_lease()}}
        revision = kvs[0]["mod_revision"] if kvs else 0
        change = {"request_delete_range": {"key": key}} if kvs and chance < 0.2 else put
        response = self.caller.call("KV/Txn", compare=[{"target": 2, "key": key, "mod_revision": revision}], success=[change],
                                 failure=[{"request_range": {"key": key}}])
        self.tally.add("successful transactions" if response.get("succeeded") else "failed transactions")


class Cache(threading.Thread):
    """A watch cache. Each event must be consistent with its content. At each bookmark and at the end, it must equal the store at that revision."""

    def __init__(self, endpoint: str, tally: Tally, prefix: bytes) -> None:
        super().__init__(daemon=True)
        self.tally, self.prefix, self.running = tally, prefix, True
        self.caller = Caller(endpoint)
        self.objects: Dict[bytes, CachedObject] = {}
        self.revision = 0
        self.requests: "queue.Queue[Optional[bytes]]" = queue.Queue()
        self.call: Optional[grpc.Call] = None

    def run(self) -> None:
        while self.running:
            try:
                if not self.revision:
                    self.revision, self.objects = self.caller.list(self.prefix)
                    self.tally.add("caches filled by a list")
                self.watch()
            except Unavailable:
                pass
            except grpc.RpcError as error:
                if error.code() not in UNAVAILABLE_CODES and self.running:
                    self.tally.fail(f"watch of {self.prefix!r}: {error.code()} {error.details()}")
            except Exception as error:
                self.tally.fail(f"watch of {self.prefix!r}: {type(error).__name__} {error}")
            time.sleep(0.05)

    def watch(self) -> None:
        self.requests = queue.Queue()
        fields = {"key": self.prefix, "range_end": self.prefix[:-1] + bytes([self.prefix[-1] + 1]), "start_revision": self.revision + 1,
                  "prev_kv": True, "progress_notify": True}
        self.requests.put(encode("etcdserverpb.WatchRequest", {"create_request": fields}))
        self.call = self.caller.client.channel.stream_stream(WATCH)(iter(self.requests.get, None))
        try:
            for data in self.call:
                self.take(decode("etcdserverpb.WatchResponse", data))
                if not self.revision:
                    return
        finally:
            self.requests.put(None)

    def request_progress(self) -> None:
        self.requests.put(encode("etcdserverpb.WatchRequest", {"progress_request": {}}))

    def take(self, message: dict) -> None:
        if message.get("canceled"):
            self.tally.fail(f"watch of {self.prefix!r} from {self.revision + 1} canceled: {message}")
            self.revision = 0
        elif message.get("created"):
            self.tally.add("watches started")
        elif message.get("events"):
            for event in message["events"]:
                self.apply(event)
            self.revision = message["events"][-1]["kv"]["mod_revision"]
        else:
            self.bookmark(message["header"]["revision"])

    def apply(self, event: dict) -> None:
        kv, before = event["kv"], event.get("prev_kv")
        key, held = kv["key"], self.objects.get(kv["key"])
        self.tally.add("events")
        if kv["mod_revision"] <= self.revision:
            self.tally.fail(f"{key!r}: an event at {kv['mod_revision']} after {self.revision}")
        if before and (held is None or held != CachedObject(before["mod_revision"], before["version"], digest(before.get("value", b"")))):
            self.tally.fail(f"{key!r} at {kv['mod_revision']}: previously {before['mod_revision']}, but the cache has {held}")
        if event.get("type"):
            if held is None:
                self.tally.fail(f"{key!r} deleted at {kv['mod_revision']}, but not in the cache")
            self.objects.pop(key, None)
            return
        if kv["version"] != (held.version + 1 if held else 1):
            self.tally.fail(f"{key!r} at {kv['mod_revision']}: version {kv['version']}, but the cache has {held}: an event is missing")
        self.objects[key] = CachedObject(kv["mod_revision"], kv["version"], digest(kv.get("value", b"")))

    def bookmark(self, revision: int) -> None:
        if revision < self.revision:
            self.tally.fail(f"bookmark of {revision} after an event of {self.revision}")
        self.revision = revision
        self.compare(revision)

    def compare(self, revision: int, values: bool = False) -> bool:
        """Returns whether the cache was compared with the store at this revision, and records differences as errors. A comparison is impossible if the
        revision has been compacted or the server is unavailable."""
        try:
            listing = self.caller.list(self.prefix, keys_only=not values, revision=revision)
        except Rejected as error:
            if "compacted" not in str(error):
                self.tally.fail(str(error))
            self.tally.add("bookmarks not compared: compacted")
            return False
        except Unavailable:
            return False
        cached, stored = ({key: held if values else held[:2] for key, held in objects.items()} for objects in (self.objects, listing.objects))
        if cached != stored:
            different = [key for key in cached.keys() | stored.keys() if cached.get(key) != stored.get(key)]
            self.tally.fail(f"cache of {self.prefix!r} at {revision} differs in {len(different)} objects, e.g. {different[0]!r}: {cached.get(different[0])}, store {stored.get(different[0])}")
        self.tally.add("bookmarks compared")
        return True
