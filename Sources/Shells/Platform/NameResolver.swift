internal import CPlatform
package import DNS
internal import Glibc
internal import Primitives
internal import Synchronization

/// Resolves names with /etc/hosts and the name servers of the system. Each lookup reads the configuration again, and
/// blocks until its result or the timeouts in resolv.conf.
package enum NameResolver {
    private static let environment = ProcessEnvironment.variables

    /// Looks up the SRV records of a service, such as `_etcd-server._tcp.example.com`.
    package static func services(_ name: String) throws(LookupError) -> [ServiceRecord] { try resolver.services(name) }

    /// Returns the numeric address of a host. IPv4 addresses are preferred. A numeric address is returned unchanged.
    package static func address(of host: String) throws(LookupError) -> String {
        let all = try addresses(of: host)
        guard let address = all.first(where: { !$0.contains(":") }) ?? all.first else {
            unreachable("a lookup returns an address or fails")
        }
        return address
    }

    /// Returns all numeric addresses of a host, in the order in which they should be tried. There is at least one.
    package static func addresses(of host: String) throws(LookupError) -> [String] {
        if let address = HostAddress.canonical(host) { return [address] }
        let sources = sources
        var failure = LookupError(host, .noSuchHost)
        for source in sources.order {
            do {
                let found =
                    switch source {
                    case .files: listedAddresses(of: host)
                    case .dns: try resolver.addresses(of: host).compactMap(HostAddress.text)
                    }
                if !found.isEmpty { return HostAddress.sortedByPreference(found) }
            } catch {
                failure = error
            }
        }
        let found = sources.modules.isEmpty ? [] : addressesInModules(of: host)
        guard !found.isEmpty else { throw failure }
        return found
    }

    /// Returns the host names of a numeric address, without final dots: its names and aliases in /etc/hosts, or all of
    /// its PTR records. As in Go 1.26 (`net/lookup.go`, `LookupAddr`), invalid names are omitted.
    package static func names(of address: String) -> [String] {
        guard let bytes = HostAddress.bytes(address) else { return [] }
        for source in sources.order {
            let found =
                switch source {
                case .files: listedNames(of: bytes)
                case .dns: resolver.names(of: bytes)
                }
            if !found.isEmpty { return found.filter(DomainName.isHostName).map(withoutFinalDot) }
        }
        return []
    }

    /// Returns true if a numeric address is one of a host's addresses.
    package static func host(_ host: String, hasAddress address: String) -> Bool {
        guard let bytes = HostAddress.bytes(address), let found = try? addresses(of: host) else { return false }
        return found.contains { HostAddress.bytes($0) == bytes }
    }

    // MARK: Sources

    private static var sources: HostSources { HostSources(file("/etc/nsswitch.conf")) }

    private static var resolver: StubResolver {
        var hostName = Bytes(repeating: 0, count: Int(NI_MAXHOST))
        _ = unsafe gethostname(&hostName, hostName.count)
        let settings = ResolverSettings(
            file("/etc/resolv.conf"), hostName: Bytes(hostName.prefix { $0 != 0 }).text, environment: environment
        ) { HostAddress.bytes($0) != nil }
        return StubResolver(settings, transport: NameSockets())
    }

    /// An unreadable file is empty. Block lists in /etc/hosts can have tens of megabytes.
    private static func file(_ path: String) -> Bytes { (try? TextFile.readBytes(path, maxByteCount: 256 << 20)) ?? [] }

    /// Returns the addresses of a name in /etc/hosts. As in Go, a final dot matters only for a name with a single
    /// label.
    private static func listedAddresses(of host: String) -> [String] {
        func absolute(_ name: String) -> String {
            name.lowercased() + (name.contains(".") && !name.hasSuffix(".") ? "." : "")
        }
        let name = absolute(host)
        let (text, folded) = (Bytes(text: withoutFinalDot(name)), { (byte: UInt8) in byte | 0x20 })
        return SystemFile.lines(file("/etc/hosts")) { $0.starts(with: text) { folded($0) == folded($1) } }
            .filter { $0.dropFirst().contains { absolute($0) == name } }.compactMap { HostAddress.canonical($0[0]) }
    }

    private static func listedNames(of address: Bytes) -> [String] {
        SystemFile.lines(file("/etc/hosts")) { HostAddress.bytes(Bytes($0).text) == address }
            .filter { HostAddress.bytes($0[0]) == address }.flatMap { $0.dropFirst() }
    }

    private static func withoutFinalDot(_ name: String) -> String {
        name.hasSuffix(".") ? String(name.dropLast()) : name
    }

    /// Whether the C library is restricted to the modules, so that it sends no queries of its own.
    private static let hasSelectedModules =
        unsafe martlet_select_host_modules(sources.modules.joined(separator: " ")) == 0

    private static func addressesInModules(of host: String) -> [String] {
        // Unlike Go, the C library regards names such as `0x7f.1` as addresses.
        var number = in_addr()
        guard DomainName.isHostName(host), (unsafe inet_aton(host, &number)) == 0, hasSelectedModules else { return [] }
        var hints = unsafe addrinfo()
        unsafe hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        var list: UnsafeMutablePointer<addrinfo>?
        guard unsafe getaddrinfo(host, nil, &hints, &list) == 0 else { return [] }
        defer { unsafe freeaddrinfo(list) }
        var addresses: [String] = []
        var next = unsafe list
        while let entry = unsafe next?.pointee {
            if let text = unsafe HostAddress.text(of: entry) { addresses.append(text) }
            unsafe next = entry.ai_next
        }
        return addresses
    }
}

extension NameResolver {
    /// The names come from the configuration and from the members of the cluster. Each client of `martlet gateway`
    /// adds a waiter with a few kilobytes.
    private static let lookups = SharedLookups<String, Result<[String], LookupError>>(
        maxThreadCount: 256, maxWaiterCount: 16_384)

    /// Looks up the addresses of a host on its own thread, so that a name without a response delays no other name.
    ///
    /// - Parameter completion: Called on any thread.
    package static func lookUp(_ host: String, completion: @escaping @Sendable (Result<[String], LookupError>) -> Void)
    {
        if HostAddress.bytes(host) != nil { return completion(.success(HostAddress.destinations(of: host))) }
        lookups.run(host) {
            Result { () throws(LookupError) in HostAddress.interleaved(try addresses(of: host)) }
        } completion: { result in
            completion(result ?? .failure(LookupError(host, .system("too many lookups are in progress"))))
        }
    }
}

/// Repeats failed lookups until 30 s after its first lookup (etcd v3.6 `pkg/netutil/netutil.go`).
package final class PatientResolver {
    private static let second: UInt64 = 1_000_000_000

    private let clock = RealClock()
    private var firstLookup: UInt64?

    package init() {}

    /// Returns the addresses of a name or of a numeric host, in their usual spelling. Blocks.
    package func addresses(of host: String) throws(LookupError) -> [String] {
        if let address = HostAddress.canonical(host) { return [address] }
        let start = firstLookup ?? clock.monotonicNanoseconds()
        firstLookup = start
        while true {
            do throws(LookupError) {
                return try NameResolver.addresses(of: host)
            } catch {
                guard clock.monotonicNanoseconds() - start < 30 * Self.second else { throw error }
                Pause.sleep(nanoseconds: Self.second)
            }
        }
    }
}

/// Runs blocking lookups, each key on its own thread, so that a lookup without a response delays no other key. Callers
/// with the same key share the lookup in progress.
package final class SharedLookups<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    /// Receives the result on any thread; nil if there are too many lookups, or the system has no thread for another
    /// one.
    package typealias Completion = @Sendable (Value?) -> Void

    private enum Admission {
        case starts, joined, rejected
    }

    /// The callers of each lookup in progress.
    private let waiters = Mutex<[Key: [Completion]]>([:])
    private let maxThreadCount: Int
    private let maxWaiterCount: Int

    /// - Parameter maxWaiterCount: Maximum number of callers per lookup.
    package init(maxThreadCount: Int, maxWaiterCount: Int) {
        self.maxThreadCount = maxThreadCount
        self.maxWaiterCount = maxWaiterCount
    }

    /// Starts a lookup, unless one for the same key is in progress.
    package func run(_ key: Key, lookup: @escaping @Sendable () -> Value, completion: @escaping Completion) {
        switch waiters.withLock({ admit(key, completion, &$0) }) {
        case .starts: if createThread(name: "lookup", { self.complete(key, lookup()) }) != 0 { complete(key, nil) }
        case .joined: break
        case .rejected: completion(nil)
        }
    }

    private func admit(_ key: Key, _ completion: @escaping Completion, _ waiters: inout [Key: [Completion]])
        -> Admission
    {
        let count = waiters[key]?.count ?? 0
        guard count == 0 ? waiters.count < maxThreadCount : count < maxWaiterCount else { return .rejected }
        waiters[key, default: []].append(completion)
        return count == 0 ? .starts : .joined
    }

    private func complete(_ key: Key, _ value: Value?) {
        for waiter in waiters.withLock({ $0.removeValue(forKey: key) }) ?? [] { waiter(value) }
    }
}
