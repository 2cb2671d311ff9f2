"""Sends HTTP requests to a server, and compares the responses of servers."""
import base64
import http.client
import json
import re

from support.messages import same_text

# Fields that depend on the run.
LOOSE = {"cluster_id", "member_id", "raft_term", "raftTerm", "raftIndex", "raftAppliedIndex", "dbSize", "dbSizeInUse", "token"}


def b64(data):
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


class HTTPClient:
    """Calls a server over HTTP."""

    def __init__(self, endpoint, timeout=20, tls=None):
        """`tls` is the SSL context for `request` and `call`."""
        self.endpoint, self.timeout = endpoint, timeout
        self.connection = http.client.HTTPSConnection(endpoint, timeout=timeout, context=tls) if tls else http.client.HTTPConnection(endpoint, timeout=timeout)

    def request(self, method, path, body=None, headers=None):
        """Returns (status, header fields, text)."""
        self.connection.request(method, path, body, headers or {})
        response = self.connection.getresponse()
        return response.status, response.headers, response.read().decode("utf-8", "replace")

    def call(self, path, headers=None, **fields):
        """Returns the response of a method of the gateway, for example of `call("kv/put", key=b64("k"))`."""
        return json.loads(self.request("POST", "/v3/" + path, json.dumps(fields), headers)[2])

    def stream(self, path, body, headers=None):
        """Opens a stream on its own connection. Returns the response, whose lines can be read."""
        connection = http.client.HTTPConnection(self.endpoint, timeout=self.timeout)
        connection.request("POST", path, body, headers or {})
        response = connection.getresponse()
        response.connection = connection  # keeps the connection open
        return response

    def close(self):
        self.connection.close()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()


def comparable(value):
    """Returns the part of a JSON value that does not depend on the run or the patch version."""
    if isinstance(value, list):
        return [comparable(item) for item in value]
    if not isinstance(value, dict):
        return value
    found = {name: comparable(item) for name, item in value.items() if name not in LOOSE and not (name == "details" and item == [])}
    for name in ("version", "etcdserver"):
        if re.fullmatch(r"3\.\d+\.\d+", str(found.get(name))):
            found[name] = found[name].rpartition(".")[0]
    return found


def difference(recorded, got, loose=()):
    """Describes how a response, (status, content type, text), differs from a recorded one. Empty if they are equal."""
    if recorded[:2] != got[:2]:
        return f"recorded {recorded}, got {got}"
    try:
        expected, actual = ([json.loads(line) for line in text.splitlines()] for text in (recorded[2], got[2]))
    except ValueError:
        return "" if sorted(recorded[2].split("\n")) == sorted(got[2].split("\n")) else f"recorded {recorded[2]!r}, got {got[2]!r}"
    for one, other in zip(expected, actual):
        if not isinstance(one, dict) or not isinstance(other, dict):
            continue
        if "message" in one and "message" in other and same_text(one["message"], other["message"]):
            del one["message"], other["message"]
        if "grantedTTL" in one and "TTL" in one and "TTL" in other and abs(int(one["TTL"]) - int(other["TTL"])) <= 2:
            del one["TTL"], other["TTL"]
        if "lease_id" in loose:
            one.pop("ID", None), other.pop("ID", None)
    expected, actual = comparable(expected), comparable(actual)
    return "" if expected == actual else f"recorded {expected}, got {actual}"
