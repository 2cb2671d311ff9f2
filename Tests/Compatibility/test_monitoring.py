"""Runs a real Prometheus with the alert rules and dashboards of deploy/monitoring and of etcd 3.4 against a cluster."""
import contextlib
import gzip
import http.client
import json
import os
import re
import subprocess
import urllib.parse

import pytest
import yaml

from support.certificates import Authority
from support.checks import check
from support.cluster import Cluster, Loopback, Settings
from support.servers import ORACLES, ROOT, environment, free_port, run, wait_until

MONITORING = os.path.join(ROOT, "deploy", "monitoring")
RULES, DASHBOARD = (os.path.join(MONITORING, name) for name in ("alerts.yaml", "dashboard.json"))
ETCD_RULES, ETCD_DASHBOARD = (os.path.join(ORACLES, "debian", "usr", "share", "doc", "etcd-server", "op-guide", name)
                              for name in ("etcd3_alert.rules.yml.gz", "grafana.json.gz"))
PROMTOOL, PROMETHEUS = (os.path.join(ORACLES, "3.4", name) for name in ("promtool", "prometheus"))
# Metrics in the rules of etcd 3.4 that etcd 3.6 no longer has.
REMOVED = {"etcd_http_failed_total", "etcd_http_received_total", "etcd_http_successful_duration_seconds_bucket"}


def test_rules():
    for command, path in (("check", RULES), ("test", os.path.join(ROOT, "Tests", "Compatibility", "alerts.yaml"))):
        code, out, error = run(PROMTOOL, command, "rules", path)
        check(f"promtool {command} rules", code == 0, out + error)


class Prometheus:
    """A Prometheus that scrapes the members of a cluster as the job `etcd`."""

    def __init__(self, folder, endpoints):
        self.port, rules = free_port(), folder / "etcd.yaml"
        with gzip.open(ETCD_RULES) as file:
            content = yaml.safe_load(file)
        for rule in content["groups"][0]["rules"]:
            rule["labels"]["source"] = "etcd"  # alerts with the names and labels of Martlet's would write to the same series
        rules.write_text(yaml.safe_dump(content), encoding="utf-8")
        configuration = {"global": {"scrape_interval": "500ms", "evaluation_interval": "1s"}, "rule_files": [RULES, str(rules)],
                         "scrape_configs": [{"job_name": "etcd", "static_configs": [{"targets": endpoints}]}]}
        (folder / "prometheus.yaml").write_text(yaml.safe_dump(configuration), encoding="utf-8")
        self.command = [PROMETHEUS, f"--config.file={folder}/prometheus.yaml", f"--storage.tsdb.path={folder}/data", f"--web.listen-address=127.0.0.1:{self.port}"]
        self.log = folder / "log"

    @contextlib.contextmanager
    def running(self):
        with open(self.log, "wb") as log, subprocess.Popen(self.command, stdout=log, stderr=log, env=environment()) as process:
            try:
                assert wait_until(lambda: isinstance(self.get("rules"), dict), 20), self.log.read_text()
                yield self
            finally:
                process.kill()

    def get(self, path, **parameters):
        """Returns the data of a response, or the error."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=10)
        with contextlib.closing(connection):
            try:
                connection.request("GET", f"/api/v1/{path}?{urllib.parse.urlencode(parameters)}")
                response = json.load(connection.getresponse())
                return response.get("data", response)
            except (OSError, ValueError) as error:
                return str(error)

    def samples(self, expression):
        found = self.get("query", query=expression)
        return found.get("result", []) if isinstance(found, dict) else []


def expressions(text):
    """Returns the queries of a dashboard with its variables replaced."""
    found = re.findall(r'"expr": ("(?:\\.|[^"\\])*")', text)
    return [re.sub(r"\$(\w+)", lambda match: {"__rate_interval": "10s"}.get(match[1], "etcd"), json.loads(one)) for one in found]


@pytest.fixture(name="prometheus", scope="module")
def running_prometheus(tmp_path_factory):
    folder = tmp_path_factory.mktemp("prometheus")
    certificate, key = Authority(str(folder)).issue("member", hosts=f"IP:127.0.0.1, IP:{Loopback().host}", seconds=20 * 86400)
    flags = ["--metrics", "extensive", "--backup-dir", "backups", "--peer-cert-file", certificate, "--peer-key-file", key, "--peer-trusted-ca-file", f"{folder}/ca.crt"]
    with Cluster(["martlet"] * 3, Settings(scheme="https", flags=flags)) as cluster:
        with Prometheus(folder, [member.endpoint for member in cluster.members]).running() as started:
            yield started, cluster


def load(cluster):
    """Sends requests of all kinds, one of which fails."""
    for member in cluster.members:
        with member.client() as client:
            for number in range(10):
                client.call("KV/Put", key=b"%d" % number, value=b"v")
                client.call("KV/Range", key=b"%d" % number)
            client.rejection("Auth/AuthEnable")


def test_dashboards(prometheus):
    server, cluster = prometheus
    with open(DASHBOARD, encoding="utf-8") as ours, gzip.open(ETCD_DASHBOARD, "rt", encoding="utf-8") as etcds:
        queries = {"Martlet's dashboard": expressions(ours.read()), "etcd's dashboard": expressions(etcds.read())}
    for name, listed in queries.items():
        def missing():
            load(cluster)
            return [query for query in listed if not server.samples(query)]  # pylint: disable=cell-var-from-loop
        wait_until(lambda: not missing(), 30, 0.5)  # pylint: disable=cell-var-from-loop
        found = missing()
        check(f"{name}: all {len(listed)} queries have results", len(listed) > 10 and not found, (found, server.log.read_text()[-500:]))


def firing(server):
    return {alert["labels"]["alertname"] for alert in server.get("alerts")["alerts"] if alert["state"] == "firing"}


def test_alerts(prometheus):
    server, cluster = prometheus
    wait_until(lambda: sum(all(rule["health"] != "unknown" for rule in group["rules"]) for group in server.get("rules")["groups"]) == 2, 20)
    groups = server.get("rules")["groups"]
    rules = [rule for group in groups for rule in group["rules"]]
    broken = [(rule["name"], rule.get("lastError")) for rule in rules if rule["health"] != "ok"]
    check("Prometheus evaluates all rules", len(groups) == 2 and not broken, (len(groups), broken))
    check("a healthy cluster has no alerts", not firing(server), firing(server))
    late, member = cluster.followers()
    late.kill()  # some metrics exist only after the first failure
    with member.client() as client:
        client.call("Maintenance/Alarm", action=1, memberID=1, alarm=1)
    check("an alarm of the cluster causes an alert", wait_until(lambda: firing(server) == {"martletAlarm"}, 20, 0.2), firing(server))
    names = {name for rule in rules for name in re.findall(r"\b(?:etcd|grpc_server|martlet|process)_\w+", rule["query"])}
    missing = names - set(server.get("label/__name__/values"))
    check("all metrics of the rules exist", len(names) > 15 and missing == REMOVED, missing)
