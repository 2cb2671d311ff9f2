"""Starts members with variants of certificates and files, and collects their verdicts."""
import contextlib
import os
from concurrent.futures import ThreadPoolExecutor

from support.checks import note
from support.servers import NAME, PEER_URL, Server, free_port, run, wait_until
from support.variants.chains import REVOKED_SERIALS, USERS
from support.variants.files import ordinary
from support.variants.probes import ACCEPTED, REJECTED, TLS12, TLS13, Dialer, FakePeer
from support.variants.x509 import authority, revocation_list

# Number of fake peers in the cluster of one member. A larger cluster needs fewer starts, but its handshakes compete with the member's timeouts.
PEERS_PER_MEMBER = 30
# Number of chains whose roots one member trusts. Each handshake lists the names of all roots, so a larger file slows it down.
CHAINS_PER_MEMBER = 70
# Flags that shorten the start of etcd, which waits for an election.
FAST_ELECTION = ["--heartbeat-interval=10", "--election-timeout=100"]


class Member(Server):
    """A member that uses the same files on a client port and on its peer port. `endpoint` is a further client port without TLS."""

    def __init__(self, binary, files, flags=()):
        self.client_port, self.peer_port = free_port(), free_port()
        super().__init__(binary, ["--client-cert-auth", "--peer-client-cert-auth", *flags])
        self.command += [f"--listen-client-urls=http://{self.endpoint},https://127.0.0.1:{self.client_port}",
                         f"--listen-peer-urls=https://127.0.0.1:{self.peer_port}"]
        for content, *names in ((files.certificate, "cert-file", "peer-cert-file"), (files.key, "key-file", "peer-key-file"),
                                (files.authorities, "trusted-ca-file", "peer-trusted-ca-file"), (files.revocations, "client-crl-file", "peer-crl-file")):
            if content is not None:
                path = os.path.join(self.folder, names[0])
                with open(path, "wb") as file:
                    file.write(content)
                self.command += [f"--{name}={path}" for name in names]

    def add_users(self):
        """Enables authentication. Each user may read only the key with its own name."""
        with self.client() as client:
            for position, user in enumerate(USERS):
                role = f"role{position}".encode()
                client.call("Auth/UserAdd", name=user.encode(), options={"no_password": True})
                client.call("Auth/RoleAdd", name=role)
                client.call("Auth/RoleGrantPermission", name=role, perm={"permType": 0, "key": user.encode()})
                client.call("Auth/UserGrantRole", user=user.encode(), role=role)
            client.call("Auth/UserAdd", name=b"root", options={"no_password": True})
            client.call("Auth/UserGrantRole", user=b"root", role=b"root")
            client.call("Auth/AuthEnable")

    def is_healthy(self):
        """Returns whether the member is ready. Unlike `wait`, it also works with authentication enabled."""
        return run("curl", "-sf", f"http://{self.endpoint}/readyz")[0] == 0

    def verdicts(self, dialer):
        """Returns the verdicts of the client port and of the peer port."""
        client = merged({"TLS 1.2": dialer.grpc(self.client_port, TLS12, USERS), "TLS 1.3": dialer.grpc(self.client_port, TLS13, USERS)})
        https = dialer.https(self.client_port)
        if https != (REJECTED if client == REJECTED else ACCEPTED):
            client += f", HTTPS: {https}"
        return [client, dialer.https(self.peer_port)]


def trusting(chains, has_revocations=True):
    """Returns files with the trusted certificates of all chains."""
    root = authority()
    trusted = dict.fromkeys(certificate.pem for chain in chains for certificate in chain.trusted)
    return ordinary(root).but(authorities=root.pem + b"".join(trusted), revocations=revocation_list(root, REVOKED_SERIALS) if has_revocations else None)


def merged(verdicts):
    """Returns the common value of a dictionary, or all values with their keys if they differ."""
    values = set(verdicts.values())
    return values.pop() if len(values) == 1 else ", ".join(f"{key}: {verdict}" for key, verdict in verdicts.items())


def batches(table, size):
    rows = list(table.items())
    return [dict(rows[start:start + size]) for start in range(0, len(rows), size)]


def on_ports(binary, chains, flags=()):
    """Returns the verdicts of the client port and of the peer port, by the description of the chain."""
    found = {}
    for batch in batches(chains, CHAINS_PER_MEMBER):
        with Member(binary, trusting(batch.values()), [*flags, *FAST_ELECTION]) as member:
            member.add_users()
            for description, chain in batch.items():
                try:
                    found[description] = member.verdicts(Dialer(chain))
                except ConnectionRefusedError:  # without a restart, a crash would hide the remaining variants
                    found[description] = [f"the server has ended with {member.stop()}", "unknown"]
                    note(f"the log after '{description}': {member.log_tail()}")
                    member.launch()
                    assert wait_until(member.is_healthy), member.log_tail()
    return found


def when_dialing(binary, targets, flags=()):
    """Returns the verdicts of members on the servers that they dial. `targets` contains (host, chain) by description."""
    found = {}
    for rows in batches(targets, PEERS_PER_MEMBER):
        batch = {description: (host, chain, free_port()) for description, (host, chain) in rows.items()}
        urls = [f"{NAME}={PEER_URL}", *(f"fake{port}=https://{host}:{port}" for host, _, port in batch.values())]
        # Only Martlet applies its revocation list to the servers that it dials (docs/differences.md).
        files = trusting([chain for _, chain, _ in batch.values()], has_revocations=False)
        peers = [FakePeer(chain, port) for _, chain, port in batch.values()]
        with contextlib.closing(Member(binary, files, [*flags, "--initial-cluster=" + ",".join(urls)])) as member, ThreadPoolExecutor(len(peers)) as pool:
            member.launch()
            found |= zip(batch, pool.map(FakePeer.serve, peers))
            assert member.alive(), f"the server has ended with the variants {list(batch)}: {member.log_tail()}"
    return found


def with_files(binary, files):
    """Returns whether a member starts, its verdict on each client, and the length of its own chain."""
    with contextlib.closing(Member(binary, files, FAST_ELECTION)) as member:
        try:
            member.start()
        except RuntimeError:
            code = member.process.poll()
            return ["does not start" if code == 1 else f"is not ready, exit code {code}"]
        verdicts, counts = [], set()
        for chain in files.clients:
            dialer, results = Dialer(chain), {}
            for side, port in (("client", member.client_port), ("peer", member.peer_port)):
                results[f"{side} TLS 1.3"] = dialer.https(port, TLS13)
                results[f"{side} TLS 1.2"] = dialer.https(port, TLS12)
                if results[f"{side} TLS 1.2"] == ACCEPTED:
                    counts.add(dialer.received_count())
            verdicts.append(merged(results))
        return verdicts + [f"presents {count} certificates" for count in sorted(counts) if count != 1]
