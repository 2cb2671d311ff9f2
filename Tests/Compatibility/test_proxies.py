"""Runs nginx and HAProxy in front of a TLS port. Clients use gRPC and HTTP through them, as with etcd 3.6.14."""
import contextlib
import csv
import json
import os
import shutil
import socket
import subprocess
from pathlib import Path
from typing import Dict, Iterator, List

import pytest

from support.checks import check
from support.http_client import HTTPClient, b64
from support.ports import Certificates, SecureServer, free_endpoint
from support.servers import ETCDCTLS, MARTLETUTL, Server, environment, run, wait_until

LARGE_VALUE = "0123456789abcdef" * 65_536  # 1 MiB, which exceeds the initial windows and the buffers of the proxies

NGINX = """
daemon off;
master_process off;
user root;
pid nginx.pid;
events {{}}
http {{
    access_log off;
    client_body_temp_path body; proxy_temp_path proxy; fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi; scgi_temp_path scgi;
    client_max_body_size 0;
    upstream grpc {{ server {backend}; keepalive 4; }}
    upstream http {{ server {backend}; keepalive 4; }}
    server {{
        listen {frontend} ssl http2;
        ssl_certificate {certificate};
        ssl_certificate_key {key};
        grpc_ssl_verify on; grpc_ssl_name localhost; grpc_ssl_trusted_certificate {authority};
        proxy_ssl_verify on; proxy_ssl_name localhost; proxy_ssl_trusted_certificate {authority};
        proxy_http_version 1.1; proxy_set_header Connection ""; proxy_buffering off;
        location /etcdserverpb. {{ grpc_pass grpcs://grpc; }}
        location / {{ {http}; }}
    }}
}}
"""

HAPROXY = """
global
    nbthread 1
    maxconn 100
    stats socket ipv4@{statistics}
defaults
    mode http
    retries 0
    timeout connect 10s
    timeout client 30s
    timeout server 30s
frontend clients
    bind {frontend} ssl crt {pair} alpn h2,http/1.1
    default_backend members
backend members
    http-reuse always
    option httpchk GET /health
    http-check expect string '"health":"true"'
    timeout check 10s
    server member {backend} ssl verify required ca-file {authority} alpn {protocols} check check-alpn {protocols} inter 500ms
"""


@pytest.fixture(scope="module", name="certificates")
def shared_certificates(tmp_path_factory) -> Certificates:
    return Certificates(str(tmp_path_factory.mktemp("certificates")))


@pytest.fixture(scope="module", name="backend")
def shared_backend(certificates: Certificates) -> Iterator[str]:
    with SecureServer(certificates) as server:
        yield server.endpoint


def is_listening(endpoint: str) -> bool:
    host, port = endpoint.split(":")
    with socket.socket() as probe:
        return probe.connect_ex((host, int(port))) == 0


@contextlib.contextmanager
def running(program: str, arguments: List[str], frontend: str) -> Iterator[None]:
    """Runs a proxy. Its messages appear in the report of a failed test."""
    path = shutil.which(program, path=os.environ["PATH"] + ":/usr/sbin")
    assert path, f"{program} is missing: run Scripts/install-dependencies test"
    with subprocess.Popen([path, *arguments]) as process:
        try:
            wait_until(lambda: is_listening(frontend) or process.poll() is not None)
            assert process.poll() is None, f"{program} does not start"
            yield
        finally:
            process.kill()


def check_grpc(name: str, frontend: str, certificates: Certificates) -> None:
    etcdctl = [ETCDCTLS["3.5"], "--endpoints", f"https://{frontend}", "--cacert", certificates.authority.certificate, "--command-timeout=10s"]
    code, out, error = run(*etcdctl, "put", name, "small", "--write-out=json")
    if not check(f"{name}: etcdctl put succeeds", code == 0, error):
        return
    revision = json.loads(out)["header"]["revision"]
    with subprocess.Popen(["timeout", "20", *etcdctl, "watch", name, f"--rev={revision}"], stdout=subprocess.PIPE, text=True, env=environment()) as watch:
        try:
            event = [watch.stdout.readline().strip() for _ in range(3)]
            check(f"{name}: etcdctl watch receives a past event", event == ["PUT", name, "small"], event)
            code, _, error = run(*etcdctl, "put", name, stdin=LARGE_VALUE)
            check(f"{name}: etcdctl put writes 1 MiB", code == 0, error)
            event = [watch.stdout.readline().strip() for _ in range(3)]
            check(f"{name}: etcdctl watch receives the new event", event == ["PUT", name, LARGE_VALUE], [line[:100] for line in event])
        finally:
            watch.terminate()
    code, out, error = run(*etcdctl, "get", name, "--print-value-only")
    check(f"{name}: etcdctl get reads 1 MiB", code == 0 and out.strip() == LARGE_VALUE, error)
    code, _, error = run(*etcdctl, "get", name, "--rev=1000000")
    check(f"{name}: etcdctl receives errors", code != 0 and "required revision is a future revision" in error, error)


def check_http(name: str, frontend: str, certificates: Certificates) -> None:
    key, value = b64(f"{name}/gateway"), b64(LARGE_VALUE)
    with HTTPClient(frontend, tls=certificates.context()) as http, HTTPClient(frontend, tls=certificates.context()) as watcher:
        status, _, text = http.request("GET", "/health")
        if not check(f"{name}: /health reports the health", status == 200 and '"health":"true"' in text, (status, text)):
            return
        status, _, text = http.request("GET", "/metrics")
        check(f"{name}: /metrics is served", status == 200 and "\netcd_server_has_leader 1\n" in text, (status, text[:200]))
        watcher.connection.request("POST", "/v3/watch", json.dumps({"create_request": {"key": key}}))
        watch = watcher.connection.getresponse()
        created = watch.readline()
        check(f"{name}: the gateway creates a watch", b'"created":true' in created, created)
        http.call("kv/put", key=key, value=value)
        check(f"{name}: the gateway writes and reads 1 MiB", http.call("kv/range", key=key)["kvs"][0]["value"] == value)
        check(f"{name}: the gateway sends the event", json.loads(watch.readline())["result"]["events"][0]["kv"]["value"] == value)


@pytest.mark.parametrize("directive", ["proxy_pass", "grpc_pass"])
def test_nginx(directive: str, backend: str, certificates: Certificates, tmp_path: Path) -> None:
    """gRPC always uses `grpc_pass`. HTTP requests reach the server as HTTP/1.1 with `proxy_pass`, and as HTTP/2 with `grpc_pass`."""
    frontend, configuration = free_endpoint(), tmp_path / "nginx.conf"
    configuration.write_text(NGINX.format(
        frontend=frontend, backend=backend, certificate=certificates.certificate, key=certificates.key,
        authority=certificates.authority.certificate, http="proxy_pass https://http" if directive == "proxy_pass" else "grpc_pass grpcs://grpc"))
    with running("nginx", ["-p", str(tmp_path), "-c", str(configuration), "-e", "stderr"], frontend):
        check_grpc(f"nginx with {directive}", frontend, certificates)
        check_http(f"nginx with {directive}", frontend, certificates)


def member_statistics(endpoint: str) -> Dict[str, str]:
    """Returns HAProxy's counters and state of the backend server."""
    with socket.create_connection(endpoint.split(":"), 10) as connection:
        connection.sendall(b"show stat\n")
        return next(row for row in csv.DictReader(connection.makefile(encoding="ascii")) if row["svname"] == "member")


@pytest.mark.parametrize("protocols", ["h2,http/1.1", "h2"])
def test_haproxy(protocols: str, backend: str, certificates: Certificates, tmp_path: Path) -> None:
    name, frontend, statistics = f"HAProxy with ALPN {protocols}", free_endpoint(), free_endpoint()
    configuration, pair = tmp_path / "haproxy.cfg", tmp_path / "pair.pem"
    pair.write_bytes(Path(certificates.certificate).read_bytes() + Path(certificates.key).read_bytes())
    configuration.write_text(HAPROXY.format(
        frontend=frontend, backend=backend, statistics=statistics, pair=pair, authority=certificates.authority.certificate, protocols=protocols))
    with running("haproxy", ["-db", "-f", str(configuration)], frontend):
        wait_until(lambda: is_listening(statistics) and "INI" not in member_statistics(statistics)["check_status"])
        state = member_statistics(statistics)
        check(f"{name}: the health check succeeds", state["check_status"].endswith("L7OK"), (state["check_status"], state["last_chk"]))
        check_http(name, frontend, certificates)
        check_grpc(name, frontend, certificates)
        state = member_statistics(statistics)
        check(f"{name}: gRPC and HTTP share one connection to the server", state["connect"] == "1" and int(state["reuse"]) > 5, (state["connect"], state["reuse"]))


def test_own_clients_behind_a_proxy_that_closes_each_connection(certificates: Certificates, tmp_path: Path) -> None:
    """The proxy sends GOAWAY after each request, also between a login and the next call."""
    frontend, old_frontend, authority = free_endpoint(), free_endpoint(), certificates.authority.certificate
    certificate, key = certificates.authority.issue("proxy")
    with SecureServer(certificates) as registry, registry.client() as client, contextlib.closing(Server()) as member:
        client.call("KV/Put", key=b"/_etcd/registry/t/_config/size", value=b"1")
        client.call("Auth/UserAdd", name=b"root", password=b"p")
        client.call("Auth/UserGrantRole", user=b"root", role=b"root")
        client.call("Auth/AuthEnable")
        text = NGINX.format(backend=registry.endpoint, frontend=frontend, certificate=certificate, key=key, authority=authority, http="grpc_pass grpcs://grpc")
        (tmp_path / "nginx.conf").write_text(text.replace("listen ", f"keepalive_requests 1; listen {old_frontend}; listen "))
        with running("nginx", ["-p", str(tmp_path), "-c", "nginx.conf", "-e", "stderr"], frontend):
            found = run(MARTLETUTL, "top", "--endpoints", f"http://{old_frontend},{frontend}", "--cacert", authority, "--user", "root:p")
            check("martletutl skips an endpoint without HTTP/2, and keeps its token", found[0] == 0, found)
            member.command[-2:] = ["--discovery-endpoints", frontend, "--discovery-token", "t", "--discovery-cacert", authority,
                                   "--discovery-user", "root", "--discovery-password", "p"]
            check("discovery has no failed request", "retry connecting" not in member.start().log_tail(100_000), member.log_tail())
