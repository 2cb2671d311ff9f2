"""Statistics of prefixes: `martletutl top` and the metrics."""
import json
from pathlib import Path

from support.certificates import Authority, credentials
from support.servers import MARTLETUTL, Server, run


def top(server, *arguments, **variables):
    code, out, error = run(MARTLETUTL, "top", "--endpoints", server.endpoint, "-w", "json", *arguments, **variables)
    return [(row["prefix"], row["keys"], row["revisions"]) for row in map(json.loads, out.splitlines())] if code == 0 else error


def test_statistics_are_bounded_and_survive_a_crash():
    with Server(flags=["--prefix-metrics-depth", "2"]) as server:
        with server.client() as client:
            for number in range(70):
                client.call("KV/Put", key=b"/r/%d\xff/k" % number, value=bytes(number * 100))
                client.call("KV/Put", key=b"/r/busy/k")
        assert top(server, "/r/", "--sort", "writes", "--limit", "1") == [("/r/busy/", 1, 70), ("total", 71, 140)]
        assert server.metric("martlet_prefix_writes_per_second") > 0
        server.kill()
        server.start()
        assert top(server, "--depth", "2", "--limit", "2") == [("/r/69%FF/", 1, 1), ("/r/68%FF/", 1, 1), ("total", 71, 140)]
        assert (server.metric("martlet_prefix_keys"), server.metric('martlet_prefix_keys{prefix="other"}')) == (71, 21)


def test_certificates_and_users(tmp_path):
    authority = Authority(str(tmp_path))
    certificate, key = authority.issue("member")
    flags = ["--cert-file", certificate, "--key-file", key, "--client-cert-auth", "--trusted-ca-file", authority.certificate]
    with Server(flags=flags, credentials=credentials(authority.certificate, certificate, key)) as server, server.client() as client:
        client.call("Auth/UserAdd", name=b"root", password=b"a:b")
        client.call("Auth/UserGrantRole", user=b"root", role=b"root")
        client.call("Auth/AuthEnable")
        tls = ["--cacert", authority.certificate, "--cert", certificate, "--key", key]
        assert "permission denied" in top(server, *tls)
        assert top(server, *tls, ETCDCTL_USER="root:a:b") == [("total", 0, 0)]
        piped = [*tls, "--cacert", "/dev/stdin", "--endpoints", f"malformed,127.0.0.1:1, {server.endpoint}", "--user", "root:a:b"]
        assert top(server, *piped, stdin=Path(authority.certificate).read_text("ascii")) == [("total", 0, 0)]


def test_unix_sockets_with_tls(tmp_path):
    """As for etcdctl, the certificate must contain the name of the socket's file."""
    authority = Authority(str(tmp_path))
    certificate, key = authority.issue("member")
    server = Server(flags=["--cert-file", certificate, "--key-file", key])
    server.command += ["--listen-client-urls", f"http://{server.endpoint},unixs://localhost:1,unixs://other:1"]
    with server:
        assert top(server, "--cacert", authority.certificate, "--endpoints", f"unixs:{server.folder}/localhost:1") == [("total", 0, 0)]
        assert "not other" in top(server, "--cacert", authority.certificate, "--endpoints", f"unixs:{server.folder}/other:1")
