"""Runs clusters whose members communicate with TLS: Martlet alone, and together with a real etcd 3.5.1."""
import contextlib
import os
import tempfile

import pytest

from support.certificates import Authority, context, openssl, replace
from support.checks import check
from support.cluster import Cluster, Loopback, Settings, each
from support.http_client import HTTPClient
from support.servers import ETCD, RELEASES, SERVER, Server, log_records, run, wait_until

KINDS = {"M": "martlet", "E": "etcd"}


class Files:
    """Certificates of members, by name."""

    def __init__(self, folder):
        self.folder, hosts = folder, f"DNS:localhost, IP:127.0.0.1, IP:{Loopback().host}"
        self.authority, self.other = Authority(folder), Authority(folder, "other")
        self.members = [self.authority.issue(f"member{number}", "member", hosts=hosts) for number in range(2)]
        self.stranger = self.other.issue("stranger", "member", hosts=hosts)
        self.elsewhere = self.authority.issue("elsewhere", "member", hosts="IP:127.0.0.9")
        self.expired = self.authority.issue("expired", "member", is_expired=True, hosts=hosts)
        self.revoked = self.authority.issue("revoked", "member", hosts=hosts)
        self.revocations = self.authority.revoke("revoked")

    def flags(self, pair, authority=None):
        return ["--peer-cert-file", pair[0], "--peer-key-file", pair[1], "--peer-client-cert-auth",
                "--peer-trusted-ca-file", authority or self.authority.certificate]


@pytest.fixture(scope="module")
def files():
    with tempfile.TemporaryDirectory(prefix="martlet-tls-") as folder:
        yield Files(folder)


@pytest.mark.parametrize("combination", ("MMM", "MME", "MEE"))
def test_each_member_leads(combination, files):  # pylint: disable=redefined-outer-name
    flags = [*files.flags(files.members[0]), "--peer-cert-allowed-cn=member", "--peer-crl-file", files.revocations]
    with Cluster([KINDS[letter] for letter in combination], Settings(scheme="https", flags=flags, snapshot_count=200, catchup=100)) as cluster:
        for leader in list(cluster.members):
            cluster.move_leader(leader)
            late = next(member for member in cluster.members if member is not leader)
            late.end()
            cluster.fill(400, leader.name.encode())
            late.start()
            if leader.program == "martlet":  # etcd 3.5.1 keeps 5,000 entries
                check(f"{combination}: {late.name} receives a snapshot from {leader.name}", late.received_snapshot(), late.log_tail())
            left = []
            for _, client in each(cluster.members):  # followers request the time from the leader
                lease = client.call("Lease/LeaseGrant", TTL=60)["ID"]
                left.append(client.call("Lease/LeaseTimeToLive", ID=lease).get("TTL", 0))
            check(f"{combination}: leases work while {leader.name} ({leader.program}) leads", min(left) > 50, left)
        problem = cluster.inconsistency()
        check(f"{combination}: all members have the same hash at the end", not problem, problem)


@pytest.mark.parametrize("name", ["etcd", "Martlet"])
def test_clients_of_the_peer_port(name, files):  # pylint: disable=redefined-outer-name
    named = files.authority.issue("named", "member", hosts="DNS:localhost")
    renamed = files.authority.issue("renamed", "other", hosts="DNS:localhost")
    unknown = files.authority.issue("unknown", "member", hosts="DNS:unknown.invalid")
    clients = {
        "a valid certificate": (files.members[1], True), "a certificate for the host name": (named, True), "no certificate": ((None, None), False),
        "a certificate of another authority": (files.stranger, False), "an expired certificate": (files.expired, False),
        "a revoked certificate": (files.revoked, False), "another common name": (renamed, False),
        "a certificate for another address": (files.elsewhere, False), "a certificate for another host name": (unknown, False)}
    flags = [*files.flags(files.members[0]), "--peer-cert-allowed-cn=member", "--peer-crl-file", files.revocations]
    server = Server(ETCD if name == "etcd" else SERVER, flags)
    position = server.command.index("--listen-peer-urls") + 1
    url = server.command[position] = server.command[position].replace("http:", "https:")
    with server:
        for description, ((certificate, key), is_accepted) in clients.items():
            pair = ["--cert", certificate, "--key", key] if certificate else []
            code, out, error = run("curl", "-sSf", "--http1.1", "--cacert", files.authority.certificate, *pair, url + "/version")
            check(f"{name}: members with {description} are {'accepted' if is_accepted else 'rejected'}",
                  (code == 0 and "etcdserver" in out) == is_accepted, f"{code} {error}")
        code, out, _ = run("curl", "-sS", url.replace("https:", "http:") + "/version")
        check(f"{name}: connections without TLS are rejected", "etcdserver" not in out, f"{code} {out}")


def test_promotion_without_a_token(files):  # pylint: disable=redefined-outer-name
    """A follower has no token to forward if its client has used a certificate."""
    with Cluster(["martlet"], Settings(scheme="https", flags=files.flags(files.members[0]))) as cluster:
        with cluster.members[0].client() as client:
            client.call("Auth/UserAdd", name=b"root", password=b"pw")
            client.call("Auth/UserGrantRole", user=b"root", role=b"root")
            client.call("Auth/AuthEnable")
        with HTTPClient(cluster.members[0].location.peer, tls=context(files.authority.certificate, *files.members[1])) as peer:
            status, _, text = peer.request("POST", "/members/promote/17")
        check("the request of a verified peer is executed", status == 404 and "ID not found" in text, f"{status} {text}")


def test_rejected_servers(files):  # pylint: disable=redefined-outer-name
    """A member with an invalid certificate cannot join, even if it accepts the others."""
    bundle = os.path.join(files.folder, "bundle.crt")
    with open(bundle, "w", encoding="ascii") as file:
        for authority in (files.authority, files.other):
            with open(authority.certificate, encoding="ascii") as source:
                file.write(source.read())
    for pair, reason in ((files.stranger, "x509: certificate signed by unknown authority"), (files.expired, "certificate has expired"),
                         (files.elsewhere, "x509: certificate is valid for"), (files.revoked, "revoked")):
        flags = [*files.flags(files.members[0]), "--peer-crl-file", files.revocations]
        with contextlib.closing(Cluster(["martlet"] * 2, Settings(scheme="https", flags=flags))) as cluster:
            first, second = cluster.members
            second.extra = [*files.flags(pair, bundle), "--peer-crl-file", ""]
            for member in cluster.members:
                member.launch()
            found = wait_until(lambda: any(record["msg"].startswith("prober detected unhealthy") and reason in record["error"]
                                           for record in log_records(first.log)))  # pylint: disable=cell-var-from-loop
            check(f"a member with another certificate is rejected: {reason}", found and not first.has_logged("elected leader"), first.log_tail())


# Options of `openssl req` for a self-signed certificate, and the highest version of TLS.
OWN_CERTIFICATES = {
    "an ECDSA key without digitalSignature": ("-newkey ec -pkeyopt ec_paramgen_curve:P-256 -addext keyUsage=keyEncipherment,dataEncipherment", "TLS1.2"),
    "an Ed25519 key without digitalSignature": ("-newkey ed25519 -addext keyUsage=critical,keyAgreement", "TLS1.2"),
    "a malformed extension that Go ignores": ("-newkey ec -pkeyopt ec_paramgen_curve:P-256 -addext nsCertType=DER:0500", "TLS1.2"),
    "a signature with SHA-224": ("-newkey rsa:2048 -sha224", "TLS1.3"),
    "a signature with RSA-PSS and SHA-224": ("-newkey rsa:2048 -sha224 -sigopt rsa_padding_mode:pss", "TLS1.3"),
    "a signature with SHA-3": ("-newkey ec -pkeyopt ec_paramgen_curve:P-256 -sha3-256", "TLS1.3")}


@pytest.mark.parametrize("case", OWN_CERTIFICATES)
def test_own_certificates(case, tmp_path):
    """OpenSSL checks these properties outside of its verification."""
    options, version = OWN_CERTIFICATES[case]
    openssl("req", "-config", "/dev/null", "-x509", "-nodes", "-keyout", "key", "-out", "certificate", "-subj", "/CN=member",
            "-addext", f"subjectAltName=IP:127.0.0.1,IP:{Loopback().host}", *options.split(), cwd=str(tmp_path))
    flags = [f"--peer-cert-file={tmp_path}/certificate", f"--peer-key-file={tmp_path}/key", f"--peer-trusted-ca-file={tmp_path}/certificate",
             "--peer-client-cert-auth"]
    with contextlib.closing(Cluster(["martlet", list(RELEASES)[-1]], Settings(scheme="https", flags=flags))) as cluster:
        own = cluster.members[0]
        own.extra = ["--tls-max-version", version]
        for member in cluster.members:
            member.launch()
        streams = wait_until(lambda: {"stream-reader-type", "stream-writer-type"} <= {
            name for record in log_records(own.log) if record["msg"].startswith("established TCP streaming connection") for name in record}, 20)
        check(f"members with {case} connect in both directions with {version}", streams, own.log_tail())


def test_revocation_with_the_authorities_of_the_system(tmp_path):
    """A member receives messages on connections that it has opened, too."""
    own = Files(str(tmp_path))
    revocations = str(tmp_path / "current.crl")
    replace(own.revocations, revocations)
    with contextlib.closing(Cluster(["martlet"] * 2, Settings(scheme="https", flags=["--peer-client-cert-auth"]))) as cluster:
        for member, (certificate, key) in zip(cluster.members, own.members):
            member.extra = ["--peer-cert-file", certificate, "--peer-key-file", key]
            member.location = member.location._replace(prefix=["env", f"SSL_CERT_FILE={own.authority.certificate}"])
        first, second = cluster.members
        first.extra += ["--peer-crl-file", revocations]
        for member in cluster.members:
            member.launch()
        first.wait()
        assert wait_until(lambda: first.has_logged("established TCP streaming connection") and second.has_logged("established TCP streaming connection"))
        replace(own.authority.revoke("member1"), revocations)
        is_closed = wait_until(lambda: any(record.get("remote-addr") == second.location.peer for record in log_records(first.log)), 15)
        check("a member closes its connections to a revoked member", is_closed, first.log_tail())


def test_rotation(files):  # pylint: disable=redefined-outer-name
    """Replaces the certificates and their authority. Only one member is restarted."""
    paths = [os.path.join(files.folder, f"current.{kind}") for kind in ("crt", "key", "ca")]
    for source, path in zip([*files.members[0], files.authority.certificate], paths):
        replace(source, path)
    with Cluster(["martlet"] * 3, Settings(scheme="https", flags=files.flags(paths[:2], paths[2]))) as cluster:
        for source, path in zip([*files.stranger, files.other.certificate], paths):
            replace(source, path)
        late = cluster.followers()[0]
        late.end()
        late.start()
        for member in cluster.members:
            with member.client() as client:
                client.call("KV/Put", key=b"k")
        check("members use new certificates without a restart", cluster.settle() > 0)


def test_generated_certificates():
    """Members accept the generated certificates of all others."""
    with Cluster(["martlet", "martlet", "etcd"], Settings(scheme="https", flags=["--peer-auto-tls", "--peer-client-cert-auth", "--peer-cert-allowed-cn=a"])) as cluster:
        errors = []
        for leader in list(cluster.members):
            cluster.move_leader(leader)
            cluster.settle()  # a proposal that is forwarded to the former leader can be dropped
            errors += [f"at {member.name}, while {leader.name} led: {error}" for member, client in each(cluster.members) if (error := client.rejection("KV/Put", key=b"k"))]
        check("each member accepts a put with --peer-auto-tls, with each leader", not errors, "; ".join(errors))
