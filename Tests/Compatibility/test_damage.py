"""Damages the backend of a running member."""
import re

import pytest

from support.checks import check
from support.servers import MARTLETUTL, Server, run, wait_until

LEASE = 0x55443322
# Stored bytes and their replacement. The lease follows the value, as field 6 of the record.
DAMAGED_VALUE, DAMAGED_LEASE = (b"balance=1000", b"balance=9000"), (b"balance=1000\x30\xa2", b"balance=1000\x30\xa3")
CHANGES = {
    "other keys": (DAMAGED_VALUE, "KV/Put", {"key": b"other"}),
    "a put that keeps the value": (DAMAGED_VALUE, "KV/Put", {"key": b"balance", "ignore_value": True}),
    "a compare of the value": (DAMAGED_VALUE, "KV/Txn", {"compare": [{"key": b"balance", "target": 3, "value": b"balance=9000"}],
                                                         "success": [{"request_put": {"key": b"rich"}}]}),
    "a put that leaves the lease": (DAMAGED_LEASE, "KV/Put", {"key": b"balance"}),
    "a deletion that leaves the lease": (DAMAGED_LEASE, "KV/DeleteRange", {"key": b"balance"}),
}


@pytest.mark.parametrize("change", CHANGES)
def test_damage_receives_no_valid_checksum(change):
    (stored, damaged), method, fields = CHANGES[change]
    with Server() as server, server.client() as client:
        client.call("Lease/LeaseGrant", ID=LEASE, TTL=1000)
        # A commit copies the last page of the records, and not the first.
        records = [(b"filler%d" % number, bytes(500)) for number in range(40)]
        records.insert(len(records) if change == "other keys" else 0, (b"balance", b"balance=1000"))
        for key, value in records:
            client.call("KV/Put", key=key, value=value, lease=LEASE)
        server.stop()
        server.start()
        client.channel.unary_unary("/etcdserverpb.KV/Range")(b"\x0a\x07balance", timeout=30, wait_for_ready=True)
        with open(server.path("snap", "db"), "r+b") as file:
            for match in re.finditer(re.escape(stored), file.read()):
                file.seek(match.start())
                file.write(damaged)
        client.rejection(method, **fields)
        wait_until(lambda: not server.alive(), 10)
        server.stop()
        check("the member stops and names the damage", server.process.returncode == 1 and "checksum mismatch" in server.log_tail(), server.log_tail())
        code, out, error = run(MARTLETUTL, "check", server.data)
        check("martletutl check finds the damage", code != 0 and "checksum" in out + error, out + error)
