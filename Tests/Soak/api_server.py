"""Runs a real Kubernetes API server on three members of etcd 3.5.1, replaces them by Martlet, and kills leaders. `kube-apiserver` must be in PATH.

The API server keeps running. Its watch cache and its lists from the store must contain every object that it has acknowledged."""
import contextlib
import json
import os
import shutil
import ssl
import subprocess
import sys
import urllib.error
import urllib.request

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "Compatibility"))

from support.certificates import Authority, openssl  # noqa: E402
from support.checks import check, finish, note  # noqa: E402
from support.cluster import Cluster, Settings  # noqa: E402
from support.servers import free_port, run, wait_until  # noqa: E402

# The first resource has a watch cache, and all reads of the second reach the store.
RESOURCES = ["/api/v1/namespaces/default/configmaps", "/api/v1/namespaces/default/secrets"]
OBJECTS_PER_STEP, VALUE = 150, "abcd" * 1000


class APIServer:
    def __init__(self, cluster: Cluster) -> None:
        authority = Authority(cluster.folder)
        certificate, key = authority.issue("server")
        accounts = os.path.join(cluster.folder, "accounts.key")
        openssl("genrsa", "-out", accounts, "2048", cwd=cluster.folder)
        self.port, self.context = free_port(), ssl.create_default_context(cafile=authority.certificate)
        self.context.load_cert_chain(*authority.issue("client"))
        flags = {"etcd-servers": ",".join(f"http://{member.endpoint}" for member in cluster.members), "etcd-compaction-interval": "20s",
                 "watch-cache-sizes": "secrets#0", "bind-address": "127.0.0.1", "advertise-address": "127.0.0.1", "secure-port": self.port,
                 "endpoint-reconciler-type": "none", "tls-cert-file": certificate, "tls-private-key-file": key, "client-ca-file": authority.certificate,
                 "service-account-key-file": accounts, "service-account-signing-key-file": accounts, "service-account-issuer": "https://localhost"}
        self.log = open(os.path.join(cluster.folder, "api-server.log"), "w+", encoding="utf-8")  # pylint: disable=consider-using-with
        self.process = subprocess.Popen(["kube-apiserver", *(f"--{name}={value}" for name, value in flags.items())], stderr=self.log)

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
        self.log.close()

    def open(self, path: str, body=None):
        request = urllib.request.Request(f"https://127.0.0.1:{self.port}{path}", body and json.dumps(body).encode(), {"Content-Type": "application/json"})
        return urllib.request.urlopen(request, timeout=60, context=self.context)

    def status(self, path: str, body=None) -> int:
        """Returns the status of a request; 0 if there is no response."""
        try:
            with self.open(path, body) as response:
                return response.status
        except OSError as error:
            return error.code if isinstance(error, urllib.error.HTTPError) else 0

    def names(self, resource: str) -> list:
        """Lists a resource in pages."""
        found, position = [], ""
        while position is not None:
            page = json.load(self.open(f"{resource}?limit=500&continue={position}"))
            found += [item["metadata"]["name"] for item in page["items"] if item["data"] == {"value": VALUE}]
            position = page["metadata"].get("continue")
        return found


def steps(cluster: Cluster):
    """Changes the cluster, and yields a description after each change."""
    yield "all members run etcd"
    for member in cluster.members:
        member.stop()
        member.program = "martlet"
        member.start()
        yield f"{member.name} runs Martlet"
    for _ in range(3):
        leader = cluster.leader()
        leader.kill()
        yield f"the leader {leader.name} was killed"
        leader.start()


def main() -> None:
    if not shutil.which("kube-apiserver"):
        sys.exit("kube-apiserver is not in PATH; see docs/soak.md")
    note(run("kube-apiserver", "--version")[1].strip())
    with Cluster(["etcd"] * 3, Settings(heartbeat=100, election=1000)) as cluster, contextlib.closing(APIServer(cluster)) as api:
        if not wait_until(lambda: api.status("/readyz") == api.status("/api/v1/namespaces/default") == 200, 90, 0.5):
            api.log.seek(0)
            sys.exit(f"the API server is not ready: {api.log.read()[-2000:]}")
        watches, names = [api.open(f"{resource}?watch=1&resourceVersion=0") for resource in RESOURCES], []
        for step in steps(cluster):
            new = [f"object-{len(names) + number:05}" for number in range(OBJECTS_PER_STEP)]
            names += new
            for resource, watch in zip(RESOURCES, watches):
                events = []
                for name in new:
                    # A repeated request has a conflict if the first one succeeded without a response.
                    assert wait_until(lambda: api.status(resource, {"metadata": {"name": name}, "data": {"value": VALUE}}) in (201, 409)), name
                    events.append(json.loads(watch.readline())["object"]["metadata"].get("name"))
                check(f"{step}: the watch and the list have all {len(names)} {os.path.basename(resource)}", events == new and api.names(resource) == names)
        check("the API server compacts the history", wait_until(lambda: cluster.call("Maintenance/HashKV").get("compact_revision", 0) > 0, 60, 1))
        check("the API server is ready", wait_until(lambda: api.status("/readyz") == 200))
        check("all members have the same data", not (problem := cluster.inconsistency()), problem)
    finish()


if __name__ == "__main__":
    main()
