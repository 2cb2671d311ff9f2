internal import ArgumentParser

struct Put: ParsableCommand {
    static let configuration = CommandConfiguration(abstract: "Puts random keys.")

    @OptionGroup var options: LoadOptions

    @Flag(help: "Put the keys in order instead.")
    var sequential = false

    func run() throws {
        let options = options
        let isSequential = sequential
        try LoadSession("put", options).measure { run, _ in
            run.run { connection, _ in
                PutScript(
                    keys: options.keySpace, isSequential: isSequential, entropy: options.entropy(of: connection),
                    connection: connection, of: options.connections)
            }
        }
    }
}

struct Range: ParsableCommand {
    static let configuration = CommandConfiguration(abstract: "Reads random single keys.")

    @OptionGroup var options: LoadOptions

    @Flag(help: "Send serializable reads, which may return old data.")
    var serializable = false

    func run() throws {
        let options = options
        let isSerializable = serializable
        let session = try LoadSession(isSerializable ? "serializable range" : "linearizable range", options)
        try session.preload()
        try session.measure { run, _ in
            run.run { connection, _ in
                RangeScript(
                    keys: options.keySpace, isSerializable: isSerializable, entropy: options.entropy(of: connection))
            }
        }
    }
}

struct List: ParsableCommand {
    static let configuration = CommandConfiguration(abstract: "Lists all keys in pages at one revision.")

    @OptionGroup var options: LoadOptions

    @Option(help: "Maximum number of keys per page; 0 for no limit.")
    var limit: Int64 = 500

    @Flag(help: "Send serializable reads, which may return old data.")
    var serializable = false

    func run() throws {
        let options = options
        let (limit, isSerializable) = (limit, serializable)
        let session = try LoadSession("list", options)
        try session.preload()
        try session.measure { run, _ in
            run.run { _, clientCount in
                ListScript(
                    keys: options.keySpace, limit: limit, isSerializable: isSerializable, clientCount: clientCount)
            }
        }
    }
}

struct Txn: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Puts a key in a transaction if it exists, and otherwise reads it.")

    @OptionGroup var options: LoadOptions

    func run() throws {
        let options = options
        let session = try LoadSession("txn", options)
        try session.preload()
        try session.measure { run, _ in
            run.run { connection, _ in
                TxnScript(keys: options.keySpace, entropy: options.entropy(of: connection))
            }
        }
    }
}

struct Lease: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Grants a lease, attaches a key, reads the time to live, and revokes the lease.")

    @OptionGroup var options: LoadOptions

    @Flag(help: "Only grant leases of one day, and keep them.")
    var grantOnly = false

    func run() throws {
        let options = options
        let grantsOnly = grantOnly
        try LoadSession("lease", options).measure { run, _ in
            run.run { connection, clientCount in
                LeaseScript(
                    keys: options.keySpace, grantsOnly: grantsOnly, connection: connection, clientCount: clientCount)
            }
        }
    }
}

struct KeepAlive: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Keeps leases alive. Each client has its own lease and stream.")

    @OptionGroup var options: LoadOptions

    func run() throws {
        try LoadSession("keep alive", options).measure { run, _ in run.runKeepAlive() }
    }
}

struct Watch: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Watches keys during puts, and measures the events.")

    @OptionGroup var options: LoadOptions

    @Option(help: "Total number of watchers.")
    var watchers = 1000

    @Option(help: "Total number of watch streams.")
    var streams = 1

    @Flag(help: "Watch a different key with each watcher. By default, all watch the same key.")
    var ownKeys = false

    @Flag(help: "Request the previous key-value pair in events.")
    var prevKV = false

    func validate() throws {
        guard watchers > 0, streams > 0, streams <= watchers else {
            throw ValidationError("there must be at least one stream, and one watcher per stream.")
        }
    }

    func run() throws {
        let options = options
        var plan = WatchPlan()
        plan.watcherCount = watchers
        plan.streamCount = streams
        plan.sharesKey = !ownKeys
        plan.wantsPrevious = prevKV
        try LoadSession("watch", options).measure { [plan] run, begin in
            run.runWatch(plan, keys: options.keySpace, whenReady: begin)
        }
    }
}

struct Kubernetes: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Sends the requests of a Kubernetes API server: gets, lists, counts and optimistic transactions.")

    @OptionGroup var options: LoadOptions

    func run() throws {
        let options = options
        let session = try LoadSession("kubernetes", options)
        try session.measure { run, _ in
            run.run { connection, clientCount in
                KubernetesScript(
                    keys: options.keySpace, clientCount: clientCount, entropy: options.entropy(of: connection))
            }
        }
    }
}

struct Connect: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Opens connections, and closes each after one call.")

    @OptionGroup var options: LoadOptions

    func run() throws {
        try LoadSession("connect", options).measure { run, _ in run.runConnects() }
    }
}
