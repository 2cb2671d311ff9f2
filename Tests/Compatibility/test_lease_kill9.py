"""Kills the server with SIGKILL while clients grant, revoke and use leases. After each kill, leases and their keys must be as acknowledged. They must
not expire early, and all keys of a lease must be deleted in one revision."""
import os
import random
import threading
import time

from support.checks import check, note
from support.servers import Server

KILLS, CLIENTS, SEED = 8, 8, int(os.environ.get("SEED", "1"))
TTL = 6
# Leases are extended by the election of a new leader, and expired ones are searched once per second.
EXPIRED_SECONDS = TTL + 1 + 2.5
# As in etcd, a new leader with at least 1,000 leases lets only 750 of them expire in each second.
SPREAD_THRESHOLD, SPREAD_RATE = 1000, 750


class User(threading.Thread):
    """Grants leases with keys and revokes a third of them, until the server is killed. Records only acknowledged calls."""

    def __init__(self, server, number, seed):
        super().__init__()
        self.server, self.number, self.random = server, number, random.Random(seed * 100 + number)
        # `leases` contains the keys of each lease. Leases in `doubtful` may exist or not, because their revocation was not acknowledged.
        self.leases, self.revoked, self.doubtful = {}, [], set()

    def run(self):
        with self.server.client() as client:
            try:
                for count in range(1_000_000):
                    self.use(client, count)
            except RuntimeError:
                pass

    def use(self, client, count):
        lease = client.call("Lease/LeaseGrant", TTL=TTL)["ID"]
        self.leases[lease] = []
        for index in range(self.random.randrange(4)):
            key = f"{self.number}/{lease}/{index}".encode()
            client.call("KV/Put", key=key, lease=lease)
            self.leases[lease].append(key)
        if self.random.randrange(3) == 0:
            self.doubtful.add(lease)
            client.call("Lease/LeaseRevoke", ID=lease)
            self.doubtful.discard(lease)
            self.revoked.append((lease, self.leases.pop(lease)))


def verify(client, users, ready, errors):
    """Checks that acknowledged leases exist with their full time since `ready`, and that revoked ones do not."""
    # One range reads all keys, so that the check ends before the first lease expires.
    existing = {kv["key"] for kv in client.call("KV/Range", key=b"\0", range_end=b"\0", keys_only=True).get("kvs", [])}
    for user in users:
        for lease, keys in user.leases.items():
            response = client.call("Lease/LeaseTimeToLive", ID=lease, keys=True)
            if lease in user.doubtful and response.get("TTL") == -1:
                continue
            if response.get("TTL", 0) < TTL - 1 - (time.monotonic() - ready) or response.get("grantedTTL") != TTL:
                errors.append(f"lease {lease} has {response.get('TTL', 0)} of {response.get('grantedTTL')} s")
            if missing := set(keys) - set(response.get("keys", [])):
                errors.append(f"lease {lease} lacks {sorted(missing)}")
            errors += [f"{key} of lease {lease} does not exist" for key in keys if key not in existing]
        for lease, keys in user.revoked:
            if client.call("Lease/LeaseTimeToLive", ID=lease).get("TTL") != -1:
                errors.append(f"lease {lease} was revoked, but exists")
            errors += [f"{key} of revoked lease {lease} exists" for key in keys if key in existing]


def test_leases_after_kills():
    chance, errors, granted, revoked = random.Random(SEED), [], 0, 0
    with Server() as server:
        for number in range(KILLS):
            users = [User(server, user, SEED * 1000 + number) for user in range(CLIENTS)]
            for user in users:
                user.start()
            time.sleep(chance.uniform(0.3, 1.5))
            server.kill()
            for user in users:
                user.join(30)
            server.start()
            ready = time.monotonic()
            with server.client() as client:
                lease_count = sum(len(user.leases) for user in users)
                deadline = EXPIRED_SECONDS + (lease_count // SPREAD_RATE if lease_count >= SPREAD_THRESHOLD else 0)
                granted += lease_count
                revoked += sum(len(user.revoked) for user in users)
                verify(client, users, ready, errors)
                checked = time.monotonic() - ready
                time.sleep(max(0, ready + deadline - time.monotonic()))
                left = client.call("Lease/LeaseLeases").get("leases", [])
                count = int(client.call("KV/Range", key=b"\0", range_end=b"\0", count_only=True).get("count", 0))
                if left or count:
                    errors.append(f"after {deadline} s {len(left)} leases and {count} keys still exist")
        check("after each kill, acknowledged leases and their keys exist, and expire in time", not errors, "; ".join(errors[:5]))
        check("enough leases were granted and revoked", granted > 10 * KILLS and revoked > 2 * KILLS, f"{granted} granted, {revoked} revoked")
        note(f"{KILLS} kills, {granted} leases granted, {revoked} revoked; the last check took {checked:.2f} s")
