"""The drill for a single member: stop etcd 3.5, back up its directory, start Martlet on it, verify the data, and return to etcd."""
import shutil

from support.checks import check
from support.servers import ETCD, MARTLETUTL, SERVER, Server, run, wait_until


def write(server: Server, name: bytes) -> None:
    """Writes keys with several revisions, a lease, a user and a role."""
    with server.client() as client:
        lease = client.call("Lease/LeaseGrant", TTL=3600)["ID"]
        for number in range(300):
            client.call("KV/Put", key=b"%s/%02d" % (name, number % 100), value=name * number, lease=lease if number % 7 == 0 else 0)
        client.call("KV/DeleteRange", key=name + b"/1", range_end=name + b"/2")
        client.call("Auth/RoleAdd", name=name)
        client.call("Auth/UserAdd", name=name, password=name)


def contents(server: Server) -> dict:
    with server.client() as client:
        keys = client.call("KV/Range", key=b"\0", range_end=b"\0")
        return {"keys": keys["kvs"], "header": [keys["header"][field] for field in ("cluster_id", "member_id", "revision")],
                "history": client.call("Maintenance/HashKV")["hash"], "leases": sorted(lease["ID"] for lease in client.call("Lease/LeaseLeases")["leases"]),
                "users": client.call("Auth/UserList")["users"], "roles": client.call("Auth/RoleList")["roles"]}


def test_upgrade_and_return(tmp_path) -> None:
    with Server(ETCD) as server:
        write(server, b"etcd")
        original = contents(server)
        server.stop()
        backup = shutil.copytree(server.data, str(tmp_path / "backup"))
        code, output, _ = run(MARTLETUTL, "check", backup)
        check("the backup is valid", code == 0, output)

        server.command[0] = SERVER
        check("Martlet has etcd's data", contents(server.start()) == original)
        write(server, b"martlet")
        changed = contents(server)
        with server.client() as client:
            assert wait_until(lambda: not client.rejection("Maintenance/Downgrade", action=1, version=b"3.5")), server.log_tail()
            assert wait_until(lambda: client.call("Maintenance/Status").get("storageVersion") == b"3.5.0"), server.log_tail()
        server.stop()

        server.command[0] = ETCD
        check("etcd has Martlet's data", contents(server.start()) == changed != original)
        write(server, b"again")
    with Server(ETCD, data=backup) as server:
        check("the backup has the original data", contents(server) == original)
