"""Allocations per call in the release build, including those of the gRPC core. Unlike CPU time, their number does not depend on the machine."""
import os
import subprocess
import sys

import pytest

from support.checks import note
from support.servers import Server

CALL_COUNT = 2000


@pytest.mark.parametrize(("method", "fields", "limit"), [
    ("KV/Range", {"serializable": True}, 20), ("KV/Range", {}, 24), ("KV/Put", {"value": bytes(256)}, 32)])
def test_allocations_per_call(method, fields, limit, tmp_path, monkeypatch):
    library, count = tmp_path / "count.so", tmp_path / "count"
    subprocess.run(["clang", "-shared", "-fPIC", "-o", library, os.path.join(os.path.dirname(__file__), "support", "count_allocations.c")], check=True)
    count.write_bytes(bytes(8))
    for name, value in {"LD_PRELOAD": library, "ALLOCATION_COUNT": count, "MARTLET_FRONT_ENDS": 1}.items():
        monkeypatch.setenv(name, str(value))
    # Each commit allocates, too, and a slow machine has more of them per call.
    with Server(flags=["--backend-batch-interval=1h"]) as server, server.client() as client:
        client.call("KV/Put", key=b"k", value=bytes(256))
        before = int.from_bytes(count.read_bytes(), sys.byteorder)
        for _ in range(CALL_COUNT):
            client.call(method, key=b"k", **fields)
        each = (int.from_bytes(count.read_bytes(), sys.byteorder) - before) / CALL_COUNT
    note(f"{each:.1f} allocations per call")
    assert 1 <= each <= limit
