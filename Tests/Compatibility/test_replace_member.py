"""`martletutl replace-member` with the command of docs/replacing-members.md, which is killed after each of its steps."""
import contextlib
import os
import re
import select
import socket
import subprocess
import threading

import pytest

from support.cluster import Cluster
from support.ports import Certificates, free_endpoint, set_flag
from support.servers import MARTLETUTL, ROOT, Server, run, wait_until
from support.under_attack import enable_authentication


def commands(old_id, new, endpoint):
    """Returns the documented commands for a running and for a lost member."""
    values = {"martletutl": MARTLETUTL, "8e9e05c52164694d": f"{old_id:x}", "m4": new.name, "http://10.0.0.4:2380": new.peer_url, "10.0.0.1:2379": endpoint}
    with open(os.path.join(ROOT, "docs", "replacing-members.md"), encoding="utf-8") as page:
        return [[values.get(word, word) for word in line.split()] for line in page if line.startswith("    martletutl")]


def run_until(command, text):
    """Kills the command when it prints a text. Returns its output."""
    output = ""
    with subprocess.Popen([*command, "--timeout", "60s"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        while text not in output and (line := process.stdout.readline()):
            output += line
        process.kill()
    assert text in output, output
    return output


@pytest.mark.parametrize(("program", "is_lost"), [("martlet", False), ("martlet", True), ("etcd", False)])
def test_replacing_the_leader(program, is_lost):
    with Cluster([program] * 3) as cluster:
        cluster.fill(200, b"k")
        old, others = cluster.leader(), cluster.followers()
        old_id, new = old.status()["header"]["member_id"], cluster.member("martlet")
        assert "there is no member 1234" in run(*commands(0x1234, new, old.endpoint)[0])[2]
        usual, for_lost = commands(old_id, new, f"{old.endpoint},{others[0].endpoint}")
        command = for_lost if is_lost else usual
        if is_lost:
            old.kill()
            run_until(usual, "use --remove-first")
            run_until(command, "removed the old member")
        run_until(command, "added the new member")
        new.initial, new.state = re.search('ETCD_INITIAL_CLUSTER="(.*)"', run_until(command, "has not started"))[1], "existing"
        new.launch()
        cluster.wait_status(new)
        new.kill()
        new.launch()
        run_until(command, "promoted")
        for _ in range(2):
            code, _, error = run(*command, seconds=90)
            assert code == 0, error
        with new.wait().client() as client:
            members = client.call("Cluster/MemberList", linearizable=True)["members"]
            assert {(member["name"].decode(), member.get("isLearner", False)) for member in members} == {(member.name, False) for member in (*others, new)}
            assert client.call("KV/Range", key=b"k", range_end=b"l", count_only=True)["count"] > 0


def test_a_silent_endpoint_is_tried_only_once():
    with Cluster(["martlet"]) as cluster, socket.create_server(("127.0.0.1", 0)) as silent:
        old = cluster.leader()
        endpoints = f"127.0.0.1:{silent.getsockname()[1]},{old.endpoint}"
        run_until(commands(old.status()["header"]["member_id"], cluster.member("martlet"), endpoints)[0], "has not started")
        silent.setblocking(False)
        silent.accept()[0].close()
        with pytest.raises(BlockingIOError):
            silent.accept()


def replace_a_lost_member(cluster, advertised, endpoint, **variables):
    """The first member refuses the addition, so the command tries the others. The second one advertises a URL."""
    first, second, lost = cluster.members
    lost_id = lost.status()["header"]["member_id"]
    second.extra = ["--advertise-client-urls", advertised]
    second.stop()
    second.start()
    cluster.move_leader(first)  # an election could fail a call, or outlast the command
    if "ETCDCTL_USER" in variables:
        with second.client() as client:
            enable_authentication(client)
    lost.kill()
    code, _, error = run(*commands(lost_id, cluster.member("martlet"), endpoint)[0], "--timeout", "3s", **variables)
    assert code == 1 and "use --remove-first" in error, error


def test_another_cluster_at_an_advertised_url_is_not_changed():
    with Cluster(["martlet"] * 3) as cluster, Server() as other, other.client() as client:
        replace_a_lost_member(cluster, f"http://{other.endpoint}", cluster.members[0].endpoint)
        assert other.metric('grpc_server_started_total{grpc_method="MemberList"') > 0
        assert len(client.call("Cluster/MemberList")["members"]) == 1


def test_another_cluster_at_the_endpoint_of_the_removed_member_is_not_changed():
    """The machine is reinstalled, and its service starts without the printed settings."""
    with Cluster(["martlet"] * 3) as cluster, contextlib.closing(Server()) as other:
        old, new = cluster.leader(), cluster.member("martlet")
        command = [*commands(old.status()["header"]["member_id"], new, old.endpoint)[1], "--timeout", "60s"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process, contextlib.ExitStack() as stack:
            stack.callback(process.kill)
            new.initial, new.state = next(filter(None, (re.match('ETCD_INITIAL_CLUSTER="(.*)"', line) for line in process.stdout)))[1], "existing"
            old.kill()
            set_flag(other, "--listen-client-urls", f"http://{other.endpoint},http://{old.endpoint}")
            other.start()
            assert wait_until(lambda: other.metric('grpc_server_started_total{grpc_method="MemberList"') >= 2)
            assert other.metric('grpc_server_started_total{grpc_method="MemberAdd"') == 0
            new.launch()
            assert process.wait(90) == 0


def test_advertised_urls_receive_a_token_instead_of_the_password():
    def count(server, method):
        return server.metric(f'grpc_server_started_total{{grpc_method="{method}"')

    with Cluster(["martlet"] * 3) as cluster, Server() as other, other.client() as client:
        first = cluster.members[0]
        enable_authentication(client)
        login_count = count(other, "Authenticate")
        replace_a_lost_member(cluster, f"http://{other.endpoint}", first.endpoint, ETCDCTL_USER="root:root")
        assert count(other, "MemberList") > 0 and count(other, "Authenticate") == login_count
        # Each attempt logs in for the list and the addition, and repeats the latter at the member's advertised URL.
        assert count(first, "MemberAdd") == count(first, "Authenticate") > 0


def test_the_token_completes_the_replacement_of_the_only_endpoint():
    with Cluster(["martlet"] * 3) as cluster:
        old, new = cluster.leader(), cluster.member("martlet")
        command = [*commands(old.status()["header"]["member_id"], new, old.endpoint)[0], "--user", "root:root"]
        with old.client() as client:
            enable_authentication(client)
        new.initial, new.state = re.search('ETCD_INITIAL_CLUSTER="(.*)"', run_until(command, "has not started"))[1], "existing"
        new.launch()
        code, _, error = run(*command, "--timeout", "60s", seconds=90)
        assert code == 0 and "replaced the member" in error, error


def test_no_advertised_url_without_tls_replaces_an_endpoint_with_tls(tmp_path):
    certificates = Certificates(str(tmp_path))
    with Cluster(["martlet"] * 3) as cluster, socket.create_server(("127.0.0.1", 0)) as plain:
        first, secure = cluster.members[0], free_endpoint()
        first.extra = ["--listen-client-urls", f"http://{first.endpoint},https://{secure}", "--cert-file", certificates.certificate, "--key-file", certificates.key]
        first.stop()
        first.start()
        # Without this variable, an endpoint without a scheme would use plain text.
        replace_a_lost_member(cluster, f"http://127.0.0.1:{plain.getsockname()[1]}", secure, ETCDCTL_INSECURE_TRANSPORT="false",
                              SSL_CERT_FILE=certificates.authority.certificate)
        plain.setblocking(False)
        with pytest.raises(BlockingIOError):
            plain.accept()


def relay_without_response(listener, endpoint, text, breaks):
    """Relays connections to an endpoint, one at a time, until the server sends a text. It then breaks the connection, or stays silent."""
    while True:
        with listener.accept()[0] as client, socket.create_connection(endpoint.rsplit(":", 1)) as server, contextlib.suppress(ConnectionResetError):
            while data := (source := select.select([client, server], [], [])[0][0]).recv(65536):
                if source is server and text in data:
                    while not breaks and client.recv(65536):
                        pass
                    return
                (server if source is client else client).sendall(data)


@pytest.mark.parametrize("breaks", [False, True])
def test_an_addition_whose_response_is_lost_is_continued(breaks):
    """The error of the second attempt depends on its time, because attempts in the same second compute the same ID."""
    with Cluster(["martlet"]) as cluster, socket.create_server(("127.0.0.1", 0)) as listener:
        old, new = cluster.leader(), cluster.member("martlet")
        threading.Thread(target=relay_without_response, args=(listener, old.endpoint, new.peer_url.encode(), breaks), daemon=True).start()
        endpoints = f"127.0.0.1:{listener.getsockname()[1]},{old.endpoint}"
        output = run_until(commands(old.status()["header"]["member_id"], new, endpoints)[0], "has not started")
        assert "already exist" in output


def test_a_refused_removal_transfers_the_leadership_only_once():
    """A leader drops proposals while it waits for a successor that is not running."""
    with Cluster(["martlet"] * 3) as cluster:
        old, new = cluster.leader(), cluster.member("martlet")
        min(cluster.followers(), key=lambda member: member.status()["header"]["member_id"]).kill()
        code, _, _ = run(*commands(old.status()["header"]["member_id"], new, old.endpoint)[1], "--timeout", "12s")
        assert code == 1 and old.metric('grpc_server_started_total{grpc_method="MoveLeader"') == 1


def test_unusable_peer_urls_and_names_are_rejected_before_any_change():
    with Cluster(["martlet"] * 2) as cluster:
        old, other, new = cluster.leader(), cluster.followers()[0], cluster.member("martlet")
        usual, for_lost = commands(old.status()["header"]["member_id"], new, old.endpoint)
        for command, urls in ((usual, old.peer_url), (for_lost, f"{new.peer_url},{other.peer_url}")):
            code, _, error = run(*[urls if word == new.peer_url else word for word in command])
            assert code == 1 and "Peer URLs already exists" in error and "waiting" not in error and "removed" not in error
        for name in (other.name, "", "a,b", "a=b"):
            code, _, error = run(*[name if word == new.name else word for word in for_lost])
            assert code != 0 and "name" in error and "waiting" not in error and "removed" not in error
