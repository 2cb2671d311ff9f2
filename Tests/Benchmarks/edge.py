"""The CPU time of the network edge, relative to the newest etcd and to an earlier build of Martlet.

The speed of a shared machine changes within seconds. The servers therefore take turns in short runs, and a result is the median of the ratios
of neighboring runs. Each round starts new processes, because two processes of one program can differ by 5 %."""
import contextlib
import statistics
import tempfile

from measuring import MANY, Table, bench, log, target
from support.certificates import Authority, credentials
from support.servers import RELEASES, SERVER, Server, etcd_program

LISTS = ["list", "--limit", "0", "--serializable", "--connections", "2", "--clients", "4"]
# The arguments for martlet-bench, and the goal relative to f52a87a, the last commit before the edge.
CALLS = {
    "serializable Range, 100 clients": (["range", "--serializable", *MANY], 0.8),
    "linearizable Range, 100 clients": (["range", *MANY], 0.8),
    "linearizable Range, 1 client": (["range"], 0.8),
    "Put, 100 clients": (["put", *MANY], 0.8),
    "Put, 1 client": (["put"], 0.8),
    "Txn, 100 clients": (["txn", *MANY], 0.8),
    "list of 1,000 values of 256 B": (LISTS, 1.2),
    "list of 1,000 values of 10 kB": ([*LISTS, "--value-size", "10000"], 1.2),
}
CONNECTIONS = ["connect", "--connections", "8", "--clients", "8"]
CONNECTION_GOAL = 0.8  # relative to etcd
RUN_SECONDS = 0.5


@contextlib.contextmanager
def tls_settings(algorithm):
    """Yields a server's flags, a client's credentials and martlet-bench's arguments for mutual TLS with new certificates."""
    with tempfile.TemporaryDirectory(prefix="martlet-bench-") as folder:
        authority = Authority(folder)
        certificate, key = authority.issue("member", algorithm=algorithm)
        yield (["--cert-file", certificate, "--key-file", key, "--client-cert-auth", "--trusted-ca-file", authority.certificate],
               credentials(authority.certificate, certificate, key), ["--cacert", authority.certificate, "--cert", certificate, "--key", key])


def cpu_times(programs, arguments, algorithm, run_count):
    """Returns each program's CPU times per operation in microseconds, one per run. `algorithm` is that of the certificates, or None without TLS."""
    with contextlib.ExitStack() as stack:
        flags, clients, tls_arguments = stack.enter_context(tls_settings(algorithm)) if algorithm else ([], None, [])
        arguments = [*arguments, *tls_arguments]
        servers = [(name, stack.enter_context(Server(program, flags, credentials=clients))) for name, program in programs.items()]
        times = {name: [] for name in programs}
        for _ in range(1 + run_count):
            for name, server in servers:
                times[name].append(bench([server], [*arguments, "--duration", str(RUN_SECONDS)])["serverMicrosecondsEach"])
            servers.append(servers.pop(0))
        return {name: found[1:] for name, found in times.items()}  # the first run warms up


def measure_edge(options):
    release = list(RELEASES)[-1]
    etcd = f"etcd {release}"
    others = {etcd: etcd_program(release), **({"the baseline": options.baseline} if options.baseline else {})}
    table = Table("The network edge (medians and quartiles)", "load", "server CPU per operation, us", *(f"ratio to {name}" for name in others))
    loads = [(call + suffix, arguments, algorithm, "the baseline", goal)
             for suffix, algorithm in (("", None), (", TLS", "ec")) for call, (arguments, goal) in CALLS.items()]
    loads += [(f"new TLS connection, {name}", CONNECTIONS, algorithm, etcd, CONNECTION_GOAL) for name, algorithm in (("ECDSA", "ec"), ("RSA", "rsa:2048"))]
    run_count = max(2, round(options.seconds / RUN_SECONDS))
    for load, arguments, algorithm, reference, goal in loads:
        if options.match not in load:
            continue
        rounds = [cpu_times({"martlet": SERVER, **others}, arguments, algorithm, run_count) for _ in range(options.rounds)]
        times = {name: [time for found in rounds for time in found[name]] for name in rounds[0]}
        quartiles = {name: statistics.quantiles(ours / theirs for ours, theirs in zip(times["martlet"], times[name])) for name in others}
        table.row(load, f"{statistics.median(times['martlet']):.1f}", *("**{1:.2f}** ({0:.2f} to {2:.2f})".format(*found) for found in quartiles.values()))
        if reference in others:
            target(f"{load}: CPU relative to {reference}", goal, quartiles[reference][1])
        log(table.lines[-1])
    return table
