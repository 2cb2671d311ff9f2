"""Compares responses, and reads the lists of allowed differences.

Fields that differ between two runs of the same server are not compared (support/messages.py). The remaining time of a lease may differ by two seconds plus
the difference of the servers' speed. IDs assigned by a server are compared by their names in the plan."""
import os
import re
from typing import Dict, List, NamedTuple, Tuple

from support.checks import check
from support.messages import SCHEMA, comparable, decode, has_close_remaining_time, same_text
from support.servers import OLDEST, is_since
from traffic.cases import Response, Step
from traffic.runner import Raw

TTL_SLACK = 2
LIST = os.path.join(os.path.dirname(os.path.abspath(__file__)), "differences.txt")
Difference = Tuple[str, str, str]  # field, etcd's value, the other server's value


def readable(step: Step, raw: Raw, assigned: Dict[str, int]) -> Response:
    """Decodes a response, without the fields that are not compared."""
    code, text, payload = raw
    if code != 0 or not step.path:
        return code, text, None
    kind = SCHEMA.methods[step.path][1]
    names = {number: name for name, number in assigned.items() if name != "member"}

    def message(data: bytes, kind: str = kind) -> dict:
        values = named(comparable(kind, decode(kind, data)), names)
        if kind == "etcdserverpb.LeaseTimeToLiveResponse" and "keys" in values:
            values["keys"].sort()
        if kind == "etcdserverpb.LeaseLeasesResponse" and "leases" in values:
            values["leases"].sort(key=str)
        return values

    if kind == "etcdserverpb.HashResponse":  # depends on IDs, times and versions
        return code, text, {**message(payload), "hash": bool(message(payload).get("hash"))}
    if step.action == "snapshot":
        return code, text, payload
    if step.action == "collect":
        return code, text, [
            {"unexpected": [message(control) for control in watcher["unexpected"]]} if "unexpected" in watcher else
            {**watcher, "events": [message(event, "mvccpb.Event") for event in watcher["events"]]} for watcher in payload]
    if isinstance(payload, list):
        return code, text, [message(data) for data in payload]
    return code, text, message(payload) if step.action in ("call", "finish") else None


def named(value: object, names: Dict[int, str]) -> object:
    if not names:
        return value
    if isinstance(value, dict):
        return {key: named(item, names) for key, item in value.items()}
    if isinstance(value, list):
        return [named(item, names) for item in value]
    if isinstance(value, bytes) and b"/" in value:
        head, _, tail = value.rpartition(b"/")
        for number, name in names.items():
            if tail == b"%x" % number:
                return head + b"/<" + name.encode() + b">"
        return value
    return names.get(value, value) if isinstance(value, int) and value > 1 << 32 else value


def ttl_slack(expected: List[float], actual: List[float]) -> float:
    """Returns by how many seconds two servers' remaining times to live can differ, given the times of their steps. Either server can be faster for a while."""
    leads = [one - other for one, other in zip(expected, actual)]
    return TTL_SLACK + max(leads) - min(leads)


def differences(step: Step, expected: Response, actual: Response, slack: float = TTL_SLACK) -> List[Difference]:
    if expected[0] != actual[0] or not same_text(expected[1], actual[1]):
        return [("status", f"{expected[0]} {expected[1]}".strip(), f"{actual[0]} {actual[1]}".strip())]
    return list(walk(expected[2], actual[2], "", slack))


def walk(a: object, b: object, where: str, slack: float):
    if isinstance(a, dict) and isinstance(b, dict):
        for key in dict.fromkeys([*a, *b]):
            if key != "TTL" or not has_close_remaining_time(a, b, slack):
                yield from walk(a.get(key), b.get(key), f"{where}.{key}".lstrip("."), slack)
    elif isinstance(a, list) and isinstance(b, list) and len(a) == len(b):
        for index, (one, other) in enumerate(zip(a, b)):
            yield from walk(one, other, f"{where}[{index}]", slack)
    elif a != b:
        yield where or "response", brief(a), brief(b)


def brief(value: object) -> str:
    text = "absent" if value is None else value.decode("utf-8", "backslashreplace") if isinstance(value, bytes) else str(value)
    return text if len(text) < 400 else text[:400] + "…"


class AllowedDifference(NamedTuple):
    """A line of differences.txt. In all columns except the last two, * matches anything."""
    case: str
    where: str
    etcd: str
    martlet: str
    version: str
    reason: str

    def applies_to(self, release: str) -> bool:
        """The column `since` names the releases without this difference, as for `is_since`, or is "Martlet" if there are none. "from" restricts a line to
        later releases: "Martlet from 3.6"."""
        since, _, first = self.version.partition(" from ")
        return (since == "Martlet" or not is_since(release, since)) and is_since(release, first or OLDEST)

    def covers(self, case: str, difference: Difference) -> bool:
        return all(re.fullmatch(".*".join(map(re.escape, pattern.split("*"))), text, re.DOTALL)
                   for pattern, text in zip(self, (case, *difference)))


class Allowed:
    """The allowed differences from an etcd release. Counts how often each line was used."""

    def __init__(self, path: str, release: str) -> None:
        self.release = release
        self.lines: List[AllowedDifference] = []
        with open(path, encoding="utf-8") as file:
            for number, line in enumerate(file, 1):
                if line.strip() and not line.startswith("#"):
                    columns = [column.strip() for column in line.split(" | ")]
                    if len(columns) != 6 or not all(columns):
                        raise ValueError(f"{path}, line {number}: six columns are required: {line}")
                    self.lines.append(AllowedDifference(*columns))
        self.lines = [line for line in self.lines if line.applies_to(release)]
        self.used = {line: 0 for line in self.lines}

    def allows(self, case: str, difference: Difference) -> bool:
        for line in self.lines:
            if line.covers(case, difference):
                self.used[line] += 1
                return True
        return False

    def check_all_used(self) -> None:
        """Checks that each line was used, for the oldest release only. Only that release runs all cases, and only its version never changes."""
        required = [line for line in self.lines if not line.reason.startswith("rarely:")]
        if self.release == OLDEST and required:
            unused = [line for line in required if not self.used[line]]
            check(f"each of {len(required)} listed differences occurs", not unused, f"unused: {unused}")
