"""Encodes, decodes and compares etcd's messages as dictionaries, according to Protos/.

A message is {field name: value}. Fields with default values are absent. Unknown fields are named by their number ("#7")."""
import os
import re

PROTOS = os.path.join(os.path.dirname(os.path.abspath(__file__)), *[".."] * 3, "Protos")


class Field:
    """`message` is the full name of the field's type if that is a message, or None."""

    def __init__(self, name, number, kind, repeated):
        self.name, self.number, self.kind, self.repeated, self.message = name, number, kind, repeated, None


class Schema:
    """`messages`: {full name: {number: Field}}; `named`: {full name: {field name: Field}};
    `methods`: {path: (request, response, client streams, server streams)}."""

    def __init__(self, folder):
        self.messages, self.enums, self.methods = {}, set(), {}
        for name in sorted(os.listdir(folder)):
            if name.endswith(".proto"):
                with open(os.path.join(folder, name), encoding="utf-8") as file:
                    self.parse(file.read())
        self.named = {message: {field.name: field for field in fields.values()} for message, fields in self.messages.items()}
        for message, fields in self.messages.items():
            for field in fields.values():
                field.message = self.resolve(field.kind, message)

    def parse(self, text):
        text = re.sub(r"//[^\n]*", "", text)
        package = re.search(r"package (\w+)", text)[1]
        stack = []  # (kind, name)
        for statement, end in re.findall(r"([^{};]*)([{};])", text):
            words = re.findall(r"[\w.]+", statement)
            scope = ".".join([package] + [name for kind, name in stack if kind == "message"])
            if end == "{":
                stack.append((words[0], words[1]))
                if words[0] == "message":
                    self.messages[f"{scope}.{words[1]}"] = {}
                elif words[0] == "enum":
                    self.enums.add(f"{scope}.{words[1]}")
            elif end == "}":
                stack.pop()
            elif stack and stack[-1][0] in ("message", "oneof"):
                repeated = words[0] == "repeated"
                kind, name, number = [word for word in words if word not in ("repeated", "optional", "required")][:3]
                self.messages[scope][int(number)] = Field(name, int(number), kind, repeated)
            elif stack and stack[-1][0] == "service":
                request, response = re.findall(r"\(\s*([^)]*?)\s*\)", statement)
                self.methods[f"/{package}.{stack[-1][1]}/{words[1]}"] = (
                    self.full(request.split()[-1], package), self.full(response.split()[-1], package),
                    request.startswith("stream "), response.startswith("stream "))

    @staticmethod
    def full(name, package):
        return name if "." in name else f"{package}.{name}"

    def resolve(self, kind, scope):
        """Returns the full name of the message type `kind` used inside the message `scope`, or None if it is not a message type."""
        parts = scope.split(".")
        while True:
            name = ".".join(parts + [kind])
            if name in self.messages:
                return name
            if name in self.enums or not parts:
                return None
            parts.pop()


SCHEMA = Schema(PROTOS)


def varint(data, at):
    """Returns (number, offset of the next byte)."""
    if at < len(data) and data[at] < 128:
        return data[at], at + 1
    number = shift = 0
    while True:
        if at >= len(data) or shift > 63:
            raise ValueError("bad varint")
        byte = data[at]
        number |= (byte & 127) << shift
        at, shift = at + 1, shift + 7
        if byte < 128:
            return number & (1 << 64) - 1, at


def raw_fields(data):
    """Yields (number, wire type, value) for each field. A value is a number or bytes."""
    at = 0
    while at < len(data):
        key, at = varint(data, at)
        wire = key & 7
        if wire == 0:
            value, at = varint(data, at)
        elif wire in (1, 2, 5):
            size, at = varint(data, at) if wire == 2 else (8 if wire == 1 else 4, at)
            if at + size > len(data):
                raise ValueError("truncated")
            value, at = data[at:at + size], at + size
        else:
            raise ValueError(f"wire type {wire}")
        yield key >> 3, wire, value


def typed_number(kind, value):
    """Converts a varint to the type of its field."""
    if kind == "bool":
        return value != 0
    return value - (1 << 64) if value >> 63 and not kind.startswith("uint") else value


def decode(message, data):
    """Decodes a message, given its full name."""
    out, fields = {}, SCHEMA.messages[message]
    for number, wire, value in raw_fields(data):
        field = fields.get(number)
        if field is None:
            out.setdefault(f"#{number}", []).append(value)
            continue
        inner = field.message
        if inner:
            value = decode(inner, value)
        elif wire == 0:
            value = typed_number(field.kind, value)
        elif field.repeated and field.kind not in ("bytes", "string"):
            at = 0
            while at < len(value):  # packed
                item, at = varint(value, at)
                out.setdefault(field.name, []).append(typed_number(field.kind, item))
            continue
        if field.repeated:
            out.setdefault(field.name, []).append(value)
        elif inner and field.name in out:
            out[field.name].update(value)
        elif inner or value not in (0, b"", False):
            out[field.name] = value
        else:
            out.pop(field.name, None)
    return out


def put_varint(number):
    if 0 <= number < 128:
        return bytes((number,))
    number &= (1 << 64) - 1
    out = bytearray()
    while number > 127:
        out.append(number & 127 | 128)
        number >>= 7
    out.append(number)
    return bytes(out)


def encode(message, values):
    """Encodes a message, given its full name."""
    parts, fields = [], SCHEMA.named[message]
    for name, value in values.items():
        field = fields[name]
        number, inner = field.number, field.message
        for item in value if field.repeated else [value]:
            if inner or isinstance(item, (bytes, str)):
                item = encode(inner, item) if inner else item.encode() if isinstance(item, str) else item
                parts += put_varint(number << 3 | 2), put_varint(len(item)), item
            else:
                parts += put_varint(number << 3), put_varint(int(item))
    return b"".join(parts)


# Fields that differ between two runs of the same server and are therefore not compared.
RUN_DEPENDENT = {
    "etcdserverpb.ResponseHeader": {"cluster_id", "member_id", "raft_term"},
    "etcdserverpb.StatusResponse": {"dbSize", "dbSizeInUse", "raftIndex", "raftAppliedIndex", "raftTerm"},
}

TIME_TO_LIVE_SLACK = 2  # seconds

# Error texts of Go's libraries. Only this part of them is compared.
LIBRARY_TEXT = re.compile(r"grpc: error unmarshalling request: |proto:\s|unexpected EOF|invalid character|parse \"|type mismatch")


def comparable(message, values, loose=()):
    """Returns the fields of a decoded message that can be compared. `loose` names values that depend on the run: the "hash" of the whole store, or the
    "id" of a lease."""
    out = {}
    for name, value in values.items():
        if name in RUN_DEPENDENT.get(message, ()):
            continue
        field = SCHEMA.named[message].get(name)
        inner = field and field.message
        if inner:
            value = [comparable(inner, item, loose) for item in value] if field.repeated else comparable(inner, value, loose)
        out[name] = value
    if message == "etcdserverpb.StatusResponse" and "version" in out:
        out["version"] = out["version"].rsplit(b".", 1)[0]
    if "members" in out:  # sorted by ID, which differs between runs
        out["members"] = sorted(out["members"], key=lambda member: member.get("peerURLs", []))
    if message == "etcdserverpb.Member" and not out.get("name"):  # added at runtime: its ID depends on the time
        out["ID"] = bool(out.get("ID"))
    if message == "etcdserverpb.HashResponse" and "hash" in loose:
        out["hash"] = bool(out.get("hash"))
    if message == "etcdserverpb.LeaseGrantResponse" and "id" in loose:
        out["ID"] = bool(out.get("ID"))
    if message == "etcdserverpb.AuthenticateResponse" and re.fullmatch(rb"[a-zA-Z]{16}\.\d+", out.get("token", b"")):
        out["token"] = True  # random letters and the index of a log entry
    for name in ("keys", "leases"):  # their order is undefined
        if message.startswith("etcdserverpb.Lease") and name in out:
            out[name] = sorted(out[name], key=str)
    return out


def same_text(recorded, got):
    """Returns whether an error text equals etcd's. Texts of Go's libraries only need to be present."""
    match = LIBRARY_TEXT.search(recorded)
    if not match:
        return recorded == got
    return got.startswith(match[0]) if match[0].startswith("grpc") and match.start() == 0 else bool(got)


def has_close_remaining_time(one, other, slack):
    """Returns whether two messages report almost the same remaining time of a lease, which depends on the speed of the run. Only LeaseTimeToLiveResponse
    has grantedTTL; in other messages, TTL is the granted time."""
    if not all("grantedTTL" in message and "TTL" in message for message in (one, other)):
        return False
    return abs(one["TTL"] - other["TTL"]) <= slack and (one["TTL"] < 0) == (other["TTL"] < 0)


def difference(recorded, got, path=""):
    """Describes the first difference between two values. Empty if they are equal."""
    if isinstance(recorded, dict) and isinstance(got, dict):
        pairs = [(f"{path}.{key}".lstrip("."), recorded.get(key), got.get(key)) for key in dict.fromkeys([*recorded, *got])
                 if key != "TTL" or not has_close_remaining_time(recorded, got, TIME_TO_LIVE_SLACK)]
    elif isinstance(recorded, list) and isinstance(got, list) and len(recorded) == len(got):
        pairs = [(f"{path}[{index}]", *pair) for index, pair in enumerate(zip(recorded, got))]
    else:
        return "" if recorded == got else f"{path}: recorded {str(recorded)[:200]}, got {str(got)[:200]}"
    return next((found for found in (difference(a, b, where) for where, a, b in pairs) if found), "")
