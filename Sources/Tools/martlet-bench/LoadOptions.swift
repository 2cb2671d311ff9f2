internal import ArgumentParser
internal import Edge
internal import Environment
internal import EtcdMessages
internal import Primitives

/// Options of all workloads.
struct LoadOptions: ParsableArguments {
    @Option(help: "Addresses of the servers (host:port), separated by commas.")
    var endpoints = "127.0.0.1:2379"

    @Option(help: "File with the authorities that signed the servers' certificates. Encrypts connections with TLS.")
    var cacert = ""

    @Option(help: "File with the certificate of the clients.")
    var cert = ""

    @Option(help: "File with the key of --cert.")
    var key = ""

    @Option(help: "User who sends the calls, as name:password.")
    var user = ""

    @Option(help: "Number of connections. Each has its own thread.")
    var connections = 1

    @Option(help: "Total number of clients, and thus of concurrent calls.")
    var clients = 1

    @Option(help: "Total number of calls. With --duration, the run ends at the first limit.")
    var total: UInt64?

    @Option(help: "Seconds during which calls are started (10 without --total).")
    var duration: Double?

    @Option(help: "Calls to start per second. By default, each client calls again after a response.")
    var rate: Double?

    @Option(help: "Number of keys.")
    var keys = 1000

    @Option(help: "Size of a key in bytes.")
    var keySize = 32

    @Option(help: "Size of a value in bytes.")
    var valueSize = 256

    @Flag(inversion: .prefixedNo, help: "Write all keys before the measurement, for workloads that read.")
    var preload = true

    @Option(help: "Seed of the random number generator.")
    var seed: UInt64 = 1

    @Option(
        help:
            "Process ID of a local server whose CPU time and memory are reported. Repeat it for each member of a cluster."
    )
    var serverPid: [Int32] = []

    @Flag(help: "Print the result as JSON.")
    var json = false

    @Flag(inversion: .prefixedNo, help: "Show progress on standard error.")
    var progress = true

    func validate() throws {
        guard connections > 0, clients >= connections else {
            throw ValidationError("there must be at least one connection, and one client per connection.")
        }
        guard user.isEmpty || user.contains(":") else {
            throw ValidationError("--user must have the form name:password.")
        }
        guard keys > 0, keySize >= 0, valueSize >= 0, duration ?? 1 > 0, rate ?? 1 > 0 else {
            throw ValidationError("sizes must not be negative; times and rates must be positive.")
        }
    }

    var plan: LoadPlan {
        var plan = LoadPlan()
        plan.connectionCount = connections
        plan.clientCount = clients
        plan.callCount = total
        if let seconds = duration ?? (total == nil ? 10 : nil) {
            plan.durationNanoseconds = UInt64(min(seconds, 1e9) * 1e9)
        }
        plan.callsPerSecond = rate
        return plan
    }

    var keySpace: KeySpace {
        KeySpace(keyCount: keys, keyByteCount: keySize, valueByteCount: valueSize, seed: seed)
    }

    /// Returns the servers, after the user has logged in.
    func target() throws -> LoadTarget {
        let addresses = try endpoints.split(separator: ",").map { try ListenAddress(parsing: String($0)) }
        guard !addresses.isEmpty else { throw ValidationError("--endpoints is empty.") }
        var files = CertificateFiles()
        files.authorities = cacert
        files.certificate = cert
        files.key = key
        var target = LoadTarget(addresses, certificates: cacert.isEmpty ? nil : try Certificates(files))
        if let colon = user.firstIndex(of: ":") {
            try target.authenticate(user: String(user[..<colon]), password: String(user[colon...].dropFirst()))
        }
        return target
    }

    /// Returns the random number generator of a connection.
    func entropy(of connection: Int) -> SeededEntropy {
        SeededEntropy(seed: seed &+ UInt64(connection) &* 0x1_0000_0001)
    }
}
