"""Connects stock clients with TLS to a real etcd 3.5.1 and to Martlet. Both must accept and reject the same clients."""
import contextlib
import os
import shutil
import socket
import ssl
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest

from support.capacity import failure
from support.certificates import Authority, credentials, openssl, replace
from support.checks import check
from support.servers import ETCD, ETCDCTLS, RELEASES, SERVER, Client, Server, etcd_program, free_port, log_records, run, wait_until

RANGE = "/etcdserverpb.KV/Range"


class Files:
    """Certificates of a server and of its clients, by name."""

    def __init__(self, folder):
        self.folder = folder
        self.authority, self.other = Authority(folder), Authority(folder, "other")
        self.server = self.authority.issue("server")
        self.clients = {
            "a valid certificate": self.authority.issue("client"), "an RSA certificate": self.authority.issue("rsa", algorithm="rsa:2048"),
            "no certificate": (None, None), "an expired certificate": self.authority.issue("expired", is_expired=True),
            "a certificate of another authority": self.other.issue("stranger")}

    def flags(self, *more):
        return ["--cert-file", self.server[0], "--key-file", self.server[1], *more]


@pytest.fixture(scope="module")
def files():
    with tempfile.TemporaryDirectory(prefix="martlet-tls-") as folder:
        yield Files(folder)


def programs(server, authority, certificate, key):
    """Calls a server with each client program. Returns whether each of them succeeded."""
    def grpcio():
        with Client(server.endpoint, credentials(authority, certificate, key)) as client:
            return client.unary(RANGE, b"\x0a\x01k", timeout=2)[0] == 0

    def etcdctl(program):
        pair = [f"--cert={certificate}", f"--key={key}"] if certificate else []
        return run(program, "--endpoints", "https://" + server.endpoint, "--dial-timeout=2s", "--command-timeout=2s", "--cacert", authority, *pair,
                   "put", "k", "v", ETCDCTL_API="3")[0] == 0

    def curl(option, path):
        pair = ["--cert", certificate, "--key", key] if certificate else []
        code, out, _ = run("curl", "-sSf", option, "--cacert", authority, *pair, f"https://{server.endpoint}/{path}")
        return code == 0 and ('"health":"true"' in out or "# TYPE" in out)

    with ThreadPoolExecutor() as pool:
        calls = {"grpcio": pool.submit(grpcio), **{f"etcdctl {version}": pool.submit(etcdctl, program) for version, program in ETCDCTLS.items()},
                 **{f"curl {option} {path}": pool.submit(curl, option, path)
                    for option in ("--http2", "--http1.1", "--no-alpn") for path in ("health", "metrics")}}
        return {name: call.result() for name, call in calls.items()}


@pytest.mark.parametrize("name", ["etcd", "Martlet"])
def test_clients(name, files):  # pylint: disable=redefined-outer-name
    binary = ETCD if name == "etcd" else SERVER
    valid = files.clients["a valid certificate"]
    for description, flags in {
            "--client-cert-auth": ["--client-cert-auth", "--trusted-ca-file", files.authority.certificate],
            "--trusted-ca-file": ["--trusted-ca-file", files.authority.certificate],
            "--cert-file": []}.items():
        with Server(binary, files.flags(*flags), credentials=credentials(files.authority.certificate, *valid)) as server:
            for kind, pair in files.clients.items():
                results = programs(server, files.authority.certificate, *pair)
                is_accepted = not flags or kind in ("a valid certificate", "an RSA certificate")
                check(f"{name}: with {description}, clients with {kind} are {'accepted' if is_accepted else 'rejected'}",
                      set(results.values()) == {is_accepted}, results)
            results = programs(server, files.other.certificate, *valid)
            check(f"{name}: clients reject a server of another authority", not any(results.values()), results)
            code, out, _ = run("curl", "-sS", f"http://{server.endpoint}/health")
            check(f"{name}: connections without TLS are closed", code == 52 and not out, f"{code} {out}")
            rejected = [record for record in log_records(server.log) if record["msg"].startswith("rejected connection")]
            check(f"{name}: rejected clients are logged", rejected or not flags, server.log_tail())


@pytest.mark.parametrize("name", ["etcd", "Martlet"])
def test_restrictions(name, files):  # pylint: disable=redefined-outer-name
    """Rejects revoked certificates and other host names."""
    binary, authority = ETCD if name == "etcd" else SERVER, files.authority
    valid, revoked = files.clients["a valid certificate"], authority.issue(f"revoked-{name}")
    binary_list = os.path.join(files.folder, "binary.crl")
    openssl("crl", "-in", authority.revoke(f"revoked-{name}"), "-outform", "DER", "-out", binary_list, cwd=files.folder)
    for path in (authority.revoke(), binary_list):
        flags = files.flags("--trusted-ca-file", authority.certificate, "--client-crl-file", path, "--client-cert-allowed-hostname=localhost")
        with Server(binary, flags, credentials=credentials(authority.certificate, *valid)) as server:
            results = programs(server, authority.certificate, *valid), programs(server, authority.certificate, *revoked)
            check(f"{name}: only clients with a revoked certificate are rejected", all(results[0].values()) and not any(results[1].values()), results)
            check(f"{name}: the revocation is logged", any("revoked" in record.get("error", "") for record in log_records(server.log)), server.log_tail())
    flags = files.flags("--trusted-ca-file", authority.certificate, "--client-cert-allowed-hostname=other.test")
    with contextlib.closing(Server(binary, flags, credentials=credentials(authority.certificate, *valid))) as server:
        server.launch()
        assert wait_until(lambda: any("serving client traffic" in record["msg"] for record in log_records(server.log))), server.log_tail()
        results = programs(server, authority.certificate, *valid)
        check(f"{name}: clients with another host name are rejected", not any(results.values()), results)


@pytest.mark.parametrize("name", ["etcd", "Martlet"])
def test_a_revocation_list_that_appears_later(name, files, tmp_path):  # pylint: disable=redefined-outer-name
    """Starts without the list, and rejects all clients until it is usable."""
    authority, valid, path = files.authority, files.clients["a valid certificate"], tmp_path / "later.crl"
    flags = files.flags("--trusted-ca-file", authority.certificate, "--client-crl-file", str(path))
    with contextlib.closing(Server(ETCD if name == "etcd" else SERVER, flags, credentials=credentials(authority.certificate, *valid))) as server:
        server.launch()
        assert wait_until(lambda: any("serving client traffic" in record["msg"] for record in log_records(server.log))), server.log_tail()
        missing = programs(server, authority.certificate, *valid)
        path.touch()
        empty = programs(server, authority.certificate, *valid)
        check(f"{name}: a missing or empty list rejects all clients", not any([*missing.values(), *empty.values()]), (missing, empty))
        authority.issue(f"later-{name}")
        openssl("crl", "-in", authority.revoke(f"later-{name}"), "-outform", "DER", "-out", str(path), cwd=files.folder)
        results = programs(server, authority.certificate, *valid)
        check(f"{name}: the list applies without a restart", all(results.values()), results)
        if name == "Martlet":
            path.unlink()
            results = programs(server, authority.certificate, *valid)
            check("the previous list applies while the file is missing", all(results.values()), results)


def test_revocation_with_separate_http_urls(files):  # pylint: disable=redefined-outer-name
    """Some versions of etcd ignore the revocation list for gRPC if HTTP has its own URLs (GHSA-3wh4-j44w-pg92)."""
    valid, revoked, http = files.clients["a valid certificate"], files.authority.issue("separate"), f"127.0.0.1:{free_port()}"
    flags = files.flags("--trusted-ca-file", files.authority.certificate, "--client-crl-file", files.authority.revoke("separate"),
                        "--listen-client-http-urls", f"https://{http}")
    with Server(flags=flags, credentials=credentials(files.authority.certificate, *valid)) as server:
        with Client(server.endpoint, credentials(files.authority.certificate, *revoked)) as client:
            code, text, _ = client.unary(RANGE, b"\x0a\x01k", timeout=2)
        check("a revoked gRPC client is rejected", code != 0, text)
        codes = [run("curl", "-sSf", "--cacert", files.authority.certificate, "--cert", pair[0], "--key", pair[1], f"https://{http}/health")[0]
                 for pair in (valid, revoked)]
        check("a revoked HTTP client is rejected", codes[0] == 0 != codes[1], codes)


def test_unfinished_handshakes(files):  # pylint: disable=redefined-outer-name
    """Closes connections whose client stops in the middle of the handshake (CVE-2026-73500)."""
    with Server(flags=[*files.flags(), "--peer-cert-file", files.server[0], "--peer-key-file", files.server[1]],
                credentials=credentials(files.authority.certificate)) as server, contextlib.ExitStack() as stack:
        connections = []
        for protocol in ("h2", "http/1.1"):
            context, output = ssl.create_default_context(), ssl.MemoryBIO()
            context.set_alpn_protocols([protocol])
            with contextlib.suppress(ssl.SSLWantReadError):
                context.wrap_bio(ssl.MemoryBIO(), output, server_hostname="localhost").do_handshake()
            connections.append(stack.enter_context(contextlib.closing(socket.create_connection(server.endpoint.split(":"), 40))))
            connections[-1].sendall(output.read())
        for connection in connections:
            while connection.recv(1 << 16):  # the server's messages, and then the end
                pass
        check("unfinished handshakes are closed after at most 40 s", True)


def handshakes(files, server, *options):
    """Connects to the services of a server. Returns the cipher suites, or "(NONE)" for rejected connections."""
    valid, found = files.clients["a valid certificate"], {}
    peer = server.command[server.command.index("--listen-peer-urls") + 1].split("//")[1]
    for name, address, protocols in (("gRPC", server.endpoint, ["-alpn", "h2"]), ("HTTP", server.endpoint, ["-alpn", "http/1.1"]), ("peer", peer, [])):
        _, out, _ = run("openssl", "s_client", "-connect", address, "-cert", valid[0], "-key", valid[1], *protocols, *options)
        found[name] = out.partition("Cipher is ")[2].split("\n")[0]
    return found


def test_versions_and_cipher_suites(files):  # pylint: disable=redefined-outer-name
    none, suites = {"(NONE)"}, {
        "server": {"TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256": "ECDHE-ECDSA-AES128-GCM-SHA256",
                   "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384": "ECDHE-ECDSA-AES256-GCM-SHA384",
                   "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305": "ECDHE-ECDSA-CHACHA20-POLY1305",
                   "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA": "ECDHE-ECDSA-AES128-SHA", "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA": "ECDHE-ECDSA-AES256-SHA"},
        "rsa": {"TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256": "ECDHE-RSA-AES128-GCM-SHA256", "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384": "ECDHE-RSA-AES256-GCM-SHA384",
                "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256": "ECDHE-RSA-CHACHA20-POLY1305", "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA": "ECDHE-RSA-AES128-SHA",
                "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA": "ECDHE-RSA-AES256-SHA", "TLS_RSA_WITH_AES_128_GCM_SHA256": "AES128-GCM-SHA256",
                "TLS_RSA_WITH_AES_256_GCM_SHA384": "AES256-GCM-SHA384", "TLS_RSA_WITH_AES_128_CBC_SHA": "AES128-SHA",
                "TLS_RSA_WITH_AES_256_CBC_SHA": "AES256-SHA"}}

    def start(pair, *flags):
        server = Server(flags=["--cert-file", pair[0], "--key-file", pair[1], "--peer-cert-file", pair[0], "--peer-key-file", pair[1], *flags],
                        credentials=credentials(files.authority.certificate))
        position = server.command.index("--listen-peer-urls") + 1
        server.command[position] = server.command[position].replace("http:", "https:")
        return server

    for flag, accepted, rejected in (("--tls-min-version=TLS1.3", "-tls1_3", "-tls1_2"), ("--tls-max-version=TLS1.2", "-tls1_2", "-tls1_3")):
        with start(files.server, flag) as server:
            results = handshakes(files, server, accepted), handshakes(files, server, rejected)
            check(f"{flag} applies to all ports", not none & set(results[0].values()) and set(results[1].values()) == none, results)
    unusable = ["TLS_AES_128_GCM_SHA256", "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256"]
    with start(files.server, "--cipher-suites", ",".join(unusable)) as server:
        results = handshakes(files, server, "-tls1_3"), handshakes(files, server, "-tls1_2")
        check("without a supported suite, TLS 1.2 is disabled", not none & set(results[0].values()) and set(results[1].values()) == none, results)
        check("an insecure suite is logged", f'"cipher-suite":"{unusable[1]}"' in server.log_tail(20000), server.log_tail())
    pair = ["--cert-file", files.server[0], "--key-file", files.server[1]]
    secure = f"127.0.0.1:{free_port()}"
    with Server(flags=[*pair, "--cipher-suites", unusable[0], "--tls-max-version=TLS1.2", "--listen-metrics-urls", f"https://{secure}"]) as server:
        problem = failure(secure, "/health", ssl.create_default_context(cafile=files.authority.certificate))
        check("without any version, the member starts and its handshakes fail", "SSL" in problem and server.alive(), problem)
    for name, names in suites.items():
        pair = files.server if name == "server" else files.clients["an RSA certificate"]
        *permitted, excluded = names
        with start(pair, "--cipher-suites", ",".join([*unusable, *permitted])) as server:
            for suite in permitted:
                results = handshakes(files, server, "-tls1_2", "-cipher", names[suite])
                check(f"--cipher-suites can contain {suite}", set(results.values()) == {names[suite]}, results)
            results = handshakes(files, server, "-tls1_2", "-cipher", names[excluded])
            check(f"--cipher-suites excludes {excluded}", set(results.values()) == none, results)
            check("TLS 1.3 is always available", not none & set(handshakes(files, server, "-tls1_3").values()))


def test_expiration(files):  # pylint: disable=redefined-outer-name
    """Warns about a certificate with a remaining validity of an hour, and reports the time in a metric."""
    certificate, key = files.authority.issue("old", seconds=3600, age=86400)
    with Server(flags=["--cert-file", certificate, "--key-file", key], credentials=credentials(files.authority.certificate)) as server:
        found = wait_until(lambda: [record for record in log_records(server.log) if "expires soon" in record["msg"]])
        check("the log contains a warning", len(found) == 1 and found[0]["endpoint"] == "client" and found[0]["remaining"].startswith(("59m", "1h0m")), found)
        _, out, _ = run("curl", "-sS", "--cacert", files.authority.certificate, f"https://{server.endpoint}/metrics")
        line = next((line for line in out.splitlines() if line.startswith("martlet_certificate_expiration")), "")
        name, _, value = line.partition(" ")
        check("the metric contains the time", "client" in name and 3000 < float(value or 0) - time.time() <= 3600, line)


def test_several_urls(files):  # pylint: disable=redefined-outer-name
    """Connects to URLs with and without TLS at the same time."""
    plain, metrics = (f"127.0.0.1:{free_port()}" for _ in range(2))
    server = Server(flags=files.flags("--listen-metrics-urls", f"https://{metrics}"), credentials=credentials(files.authority.certificate))
    server.command[server.command.index("--listen-client-urls") + 1] += f",http://{plain}"
    with server:
        with server.client() as secure, Client(plain) as insecure:
            secure.call("KV/Put", key=b"k", value=b"v")
            found = insecure.call("KV/Range", key=b"k")
            check("clients with and without TLS use the same data", found["kvs"][0]["value"] == b"v", found)
        code, out, err = run("curl", "-sSf", "--cacert", files.authority.certificate, f"https://{metrics}/metrics")
        check("--listen-metrics-urls serves https", code == 0 and "# TYPE" in out, err)
        code, _, _ = run("curl", "-sSk", f"https://{plain}/health")
        check("a port without TLS closes TLS connections", code == 35, code)
        with server.client() as client:
            client.call("KV/Put", key=b"long", value=bytes(1 << 20))
            found = client.call("KV/Range", key=b"long")
            check("long messages are transferred", found["kvs"][0]["value"] == bytes(1 << 20))


def start_error(binary, flags):
    """Returns the error of a server that does not start."""
    server = Server(binary, flags, credentials=credentials(None))
    with contextlib.closing(server):
        server.launch()
        wait_until(lambda: not server.alive(), 15)
        errors = [record.get("error") for record in log_records(server.log) if "error" in record]
        return (server.process.poll(), errors[-1] if errors else server.log_tail())


def test_invalid_files(files):  # pylint: disable=redefined-outer-name
    certificate, key = files.server
    text = os.path.join(files.folder, "text")
    with open(text, "w", encoding="ascii") as file:
        file.write("text\n")
    for flags in ([], ["--cert-file", certificate], ["--key-file", key], ["--cert-file", certificate, "--key-file", "/none"],
                  ["--cert-file", "/none", "--key-file", key], ["--cert-file", text, "--key-file", key], ["--cert-file", certificate, "--key-file", text],
                  ["--cert-file", certificate, "--key-file", files.clients["a valid certificate"][1]], files.flags("--trusted-ca-file", "/none")):
        expected, ours = start_error(ETCD, flags), start_error(SERVER, flags)
        # The message for a URL without certificates contains the port.
        same = expected == ours or (not flags and ours[0] == 1 and ours[1].startswith("TLS key/cert (--cert-file, --key-file) must be provided for client url"))
        check(f"the error for {' '.join(flags) or 'no certificate'} is etcd's", same, f"etcd {expected}, Martlet {ours}")


@pytest.mark.parametrize("name", ["etcd", "Martlet"])
def test_both_schemes_at_one_address(name, files):  # pylint: disable=redefined-outer-name
    """On a busy machine, etcd 3.5.1 has reset the plain connection."""
    server = Server(etcd_program(list(RELEASES)[-1]) if name == "etcd" else SERVER, files.flags(), credentials=credentials(files.authority.certificate))
    server.command[server.command.index("--listen-client-urls") + 1] += f",http://{server.endpoint}"
    with server, server.client() as secure, Client(server.endpoint) as plain:
        secure.call("KV/Put", key=b"k", value=b"v")
        check(f"{name}: gRPC clients can use TLS or not", plain.call("KV/Range", key=b"k")["kvs"][0]["value"] == b"v")
        healthy = [run("curl", "-sSf", "--cacert", files.authority.certificate, f"{scheme}://{server.endpoint}/health") for scheme in ("http", "https")]
        check(f"{name}: HTTP clients can use TLS or not", all('"health":"true"' in out for _, out, _ in healthy), healthy)


def test_sockets(files):  # pylint: disable=redefined-outer-name
    """Connects with TLS to a Unix socket."""
    path = os.path.join(files.folder, "socket")
    server = Server(flags=files.flags(), credentials=credentials(files.authority.certificate))
    server.command[server.command.index("--listen-client-urls") + 1] += f",unixs://{path}"
    with server:
        channel = grpc.secure_channel(f"unix:{path}", server.credentials, [("grpc.ssl_target_name_override", "localhost")])
        with contextlib.closing(channel):
            channel.unary_unary(RANGE)(b"\x0a\x01k", timeout=10)
        code, out, error = run("curl", "-sSf", "--unix-socket", path, "--cacert", files.authority.certificate, "https://localhost/health")
        check("a Unix socket serves gRPC and HTTP with TLS", code == 0 and "true" in out, error)


class Load(threading.Thread):
    """Sends requests until it is stopped, on new connections or on the same one."""

    def __init__(self, server, reconnects):
        super().__init__()
        self.server, self.reconnects, self.count, self.errors, self.is_stopped = server, reconnects, 0, [], False
        self.start()

    def run(self):
        client = self.server.client()
        while not self.is_stopped:
            code, text, _ = client.unary(RANGE, b"\x0a\x01k", timeout=10)
            self.count += 1
            if code != 0:
                self.errors.append(text)
            if self.reconnects:
                client.close()
                client = self.server.client()
        client.close()

    def wait_for_response(self):
        count = self.count
        assert wait_until(lambda: self.count > count)

    def stop(self):
        self.is_stopped = True
        self.join()


def test_rotation(files):  # pylint: disable=redefined-outer-name
    """Replaces certificates while clients connect and send requests."""
    paths = [os.path.join(files.folder, f"current.{kind}") for kind in ("crt", "key", "ca")]
    for source, path in zip([*files.server, files.authority.certificate], paths):
        replace(source, path)
    flags = ["--cert-file", paths[0], "--key-file", paths[1], "--trusted-ca-file", paths[2], "--client-cert-auth"]
    valid = files.clients["a valid certificate"]
    pairs = [files.authority.issue(f"server{number}", algorithm=algorithm) for number, algorithm in enumerate(["ec", "rsa:2048", "ec"])]
    with Server(flags=flags, credentials=credentials(files.authority.certificate, *valid)) as server:
        loads = [Load(server, reconnects) for reconnects in (True, True, False)]
        for number in range(12):
            for source, path in zip(pairs[number % len(pairs)], paths):  # first the certificate, then the key
                replace(source, path)
                time.sleep(0.1)
                for load in loads:
                    load.wait_for_response()
        for load in loads:
            load.stop()
        errors = [error for load in loads for error in load.errors]
        check("no request fails during a rotation", not errors and min(load.count for load in loads) > 20, f"{[load.count for load in loads]} {errors[:3]}")
        # The server now has the last certificate.
        host, port = server.endpoint.split(":")
        _, out, _ = run("openssl", "s_client", "-connect", f"{host}:{port}", "-cert", valid[0], "-key", valid[1])
        check("new connections use the new certificate", "CN = server2" in out, out[:500])

        replace(files.other.certificate, paths[1])
        results = programs(server, files.authority.certificate, *valid)
        check("an invalid new file does not affect clients", all(results.values()), results)
        errors = [record for record in log_records(server.log) if record["level"] == "error" and record.get("error", "").startswith("tls: ")]
        check("an invalid new file is logged", errors, server.log_tail())
        replace(pairs[2][1], paths[1])

        replace(files.other.certificate, paths[2])
        stranger = files.clients["a certificate of another authority"]
        results = programs(server, files.authority.certificate, *valid), programs(server, files.authority.certificate, *stranger)
        check("new authorities apply without a restart", not any(results[0].values()) and all(results[1].values()), results)
        check("the server stops with exit code 0", server.stop() == 0)


def test_generated_certificates(files):  # pylint: disable=redefined-outer-name
    """Starts a real etcd and Martlet with --auto-tls. Each must use the certificates that the other has generated."""
    flags = ["--auto-tls", "--self-signed-cert-validity=2"]
    for first, second in ((ETCD, SERVER), (SERVER, ETCD)):
        server = Server(first, flags, credentials=credentials(files.authority.certificate))
        with contextlib.closing(server):
            names = [os.path.join(server.data, "fixtures", "client", name) for name in ("cert.pem", "key.pem")]
            found = []
            for program in (first, second):
                server.command[0] = program
                server.launch()
                wait_until(lambda: run("curl", "-sSk", f"https://{server.endpoint}/health")[0] == 0)  # pylint: disable=cell-var-from-loop
                # grpcio does not support P-521, the curve of etcd's key.
                code, _, error = run(ETCDCTLS["3.5"], "--endpoints", "https://" + server.endpoint, "--cacert", names[0], "put", "k", "v")
                check(f"{os.path.basename(program)} accepts gRPC clients", code == 0, error)
                _, text, _ = run("openssl", "x509", "-in", names[0], "-noout", "-subject", "-issuer", "-ext",
                                 "keyUsage,extendedKeyUsage,basicConstraints,subjectAltName")
                with open(names[1], encoding="ascii") as key:
                    found.append((text, [oct(os.stat(name).st_mode) for name in names], key.read()))
                server.stop()
                shutil.rmtree(os.path.join(server.data, "member"))  # etcd 3.5 does not open data of 3.6
            check(f"{os.path.basename(second)} keeps the certificate of {os.path.basename(first)}", found[0] == found[1], found)
            check("the key has etcd's type", found[0][2].startswith("-----BEGIN EC PRIVATE KEY-----"))
            expected = ["O = etcd", "Digital Signature, Key Encipherment", "TLS Web Server Authentication", "CA:FALSE", "IP Address:127.0.0.1"]
            check(f"{os.path.basename(first)} generates a certificate with etcd's properties", all(text in found[0][0] for text in expected), found[0][0])
            check("only the owner can read the key", found[0][1] == ["0o100644", "0o100600"], found[0][1])
            days = [run("openssl", "x509", "-in", names[0], "-noout", "-checkend", str(day * 86400))[0] for day in (729, 731)]
            check("the certificate is valid for two years", days == [0, 1], days)
