"""Members that find each other by discovery."""
from support.servers import SERVER, Server, wait_until

DOMAIN = "cluster.test"


class DiscoveredMember(Server):
    """A member that finds the others by discovery instead of --initial-cluster."""

    def __init__(self, name, peer_url, flags, binary=SERVER, listen=None):
        super().__init__(binary=binary)
        self.name = name
        self.command = [
            binary, "--name", name, "--data-dir", self.data, "--listen-client-urls", "http://" + self.endpoint,
            "--advertise-client-urls", "http://" + self.endpoint, "--listen-peer-urls", listen or peer_url,
            "--initial-advertise-peer-urls", peer_url, *flags]

    def failed_start(self, seconds=20):
        """Starts a member that must fail. Returns (exit code, end of its log)."""
        self.launch()
        self.process.wait(seconds)
        return self.process.returncode, self.log_tail()


def names(server):
    with server.client() as client:
        return sorted(member.get("name", b"").decode() for member in client.call("Cluster/MemberList")["members"])


def start_together(servers):
    """Starts members that wait for each other. Returns the member lists of all of them."""
    for server in servers:
        server.launch()
    for server in servers:
        server.wait()
    expected = sorted(server.name for server in servers)
    wait_until(lambda: all(names(server) == expected for server in servers), 20, 0.1)
    return [names(server) for server in servers]
