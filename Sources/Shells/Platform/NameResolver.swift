internal import CPlatform
internal import Glibc
internal import Primitives
internal import Synchronization

/// Access to the system's DNS resolver.
package enum NameResolver {
    /// An error of a lookup, with the same text as Go's resolver.
    package struct Failure: Error, Equatable, CustomStringConvertible {
        package let description: String

        package init(_ description: String) {
            self.description = description
        }
    }

    /// Number of the PTR record type.
    private static let pointerRecordType: Int32 = 12
    /// Maximum length in bytes of a DNS message.
    private static let maxMessageByteCount = 65_535
    /// Whether queries announce that responses over UDP may exceed 512 bytes (RFC 6891), because firewalls often block
    /// DNS over TCP. Go does this unless `GODEBUG` disables it (Go 1.26 `net/dnsclient_unix.go`).
    private static let usesEDNS =
        ProcessEnvironment.variables["GODEBUG"]?.split(separator: ",").contains("netedns0=0") != true
    /// Maximum duration of a lookup. The default timeouts of three name servers fit for four search domains.
    private static let maxWaitNanoseconds: UInt64 = 120_000_000_000

    /// Looks up the SRV records of a service, such as `_etcd-server._tcp.example.com`. Blocks until the response
    /// arrives or the timeouts in resolv.conf expire, and for at most two minutes.
    package static func services(_ name: String) throws(Failure) -> [ServiceRecord] {
        try waiting(for: name) { () throws(Failure) in
            try querying(name) { () throws(Failure) in try searching(name, systemServices) }
        }
    }

    /// Runs a lookup on other threads, and waits for it. The C library has no timeout for queries over TCP.
    private static func waiting<Found: Sendable>(
        for name: String, _ lookUp: @escaping @Sendable () throws(Failure) -> Found
    ) throws(Failure) -> Found {
        let attempts = SharedLookups<String, Result<Found, Failure>>(maxThreadCount: .max, maxWaiterCount: 1)
        guard let result = attempts.wait(name, nanoseconds: maxWaitNanoseconds, lookup: { Result(catching: lookUp) })
        else { throw Failure("lookup \(name): i/o timeout") }
        return try result.get()
    }

    /// Runs a lookup with the C library, and repeats it if a server rejects EDNS(0) (RFC 6891, section 7).
    ///
    /// The library would try neither the plain query nor the next server. Its error can hide the cause, so a
    /// further query follows a failure.
    private static func querying<Found>(
        _ name: String, _ lookUp: () throws(Failure) -> Found
    ) throws(Failure) -> Found {
        martlet_prepare_resolver(usesEDNS)
        do {
            return try lookUp()
        } catch {
            guard usesEDNS, unsafe martlet_may_reject_edns(name) else { throw error }
            martlet_prepare_resolver(false)
            return try lookUp()
        }
    }

    /// Returns the response to a query for the records of a type.
    private static func response(for name: String, type: Int32) throws(Failure) -> Bytes {
        var response = Bytes(repeating: 0, count: maxMessageByteCount)
        let length = unsafe martlet_query_names(name, type, &response, Int32(response.count))
        if length >= 0 { return Bytes(response[..<Int(length)]) }
        switch martlet_resolver_error() {
        case HOST_NOT_FOUND, NO_DATA: throw Failure("lookup \(name): no such host")
        case TRY_AGAIN: throw Failure("lookup \(name): server misbehaving")
        default: throw Failure("lookup \(name): the name server failed")
        }
    }

    private static func systemServices(_ name: String) throws(Failure) -> [ServiceRecord] {
        let response = try response(for: name, type: Int32(ServiceRecord.type))
        guard let records = ServiceRecord.list(response: response) else {
            throw Failure("lookup \(name): cannot unmarshal DNS message")
        }
        guard !records.isEmpty else { throw Failure("lookup \(name): no such host") }
        return records
    }

    /// Returns the numeric address of a host. IPv4 addresses are preferred. A numeric address is returned unchanged.
    package static func address(of host: String) throws(Failure) -> String {
        let all = try addresses(of: host)
        guard let address = all.first(where: { !$0.contains(":") }) ?? all.first else {
            throw Failure("lookup \(host): no such host")
        }
        return address
    }

    /// Returns all numeric addresses of a host, in the system's order. Blocks like `services`.
    package static func addresses(of host: String) throws(Failure) -> [String] {
        if HostAddress.isNumeric(host) { return try findAddresses(of: host) }
        return try waiting(for: host) { () throws(Failure) in try findAddresses(of: host) }
    }

    /// Returns the same as `addresses`, but can block forever.
    ///
    /// The C library finds fewer names than Go. It ignores lines of /etc/hosts.
    private static func findAddresses(of host: String) throws(Failure) -> [String] {
        let listed = HostAddress.sortedByPreference(listedAddresses(of: host))
        let sources = sources
        if !listed.isEmpty, sources.first(where: { $0 == "dns" || $0 == "files" }) != "dns" { return listed }
        do {
            guard sources.contains("dns") else { return try searching(host, systemAddresses) }
            return try querying(host) { () throws(Failure) in try searching(host, systemAddresses) }
        } catch {
            if listed.isEmpty { throw error }
            return listed
        }
    }

    /// Looks up a name, and after a failure the name in each search domain. Unlike Go, the C library ends its search at
    /// a domain that responds with REFUSED.
    private static func searching<Found>(
        _ name: String, _ lookUp: (String) throws(Failure) -> Found
    ) throws(Failure) -> Found {
        do {
            return try lookUp(name)
        } catch {
            // The first domain has been tried, but its name can appear while silent domains time out.
            let domains = name.hasSuffix(".") ? [] : searchDomains
            for domain in domains.count > 1 ? domains[1...] + domains[..<1] : [] {
                if let found = try? lookUp("\(name).\(domain).") { return found }
            }
            throw error
        }
    }

    private static func systemAddresses(of host: String) throws(Failure) -> [String] {
        var hints = unsafe addrinfo()
        unsafe hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        var list: UnsafeMutablePointer<addrinfo>?
        let error = unsafe getaddrinfo(host, nil, &hints, &list)
        guard error == 0 else {
            let reason = unsafe gai_strerror(error).map { unsafe String(cString: $0) } ?? "no such host"
            throw Failure("lookup \(host): \(error == EAI_NONAME ? "no such host" : reason)")
        }
        defer { unsafe freeaddrinfo(list) }
        var addresses: [String] = []
        var next = unsafe list
        while let entry = unsafe next?.pointee {
            if let text = unsafe HostAddress.text(of: entry) { addresses.append(text) }
            unsafe next = entry.ai_next
        }
        return addresses
    }

    /// Returns the addresses of a name in /etc/hosts. As in Go, a final dot matters only for a name with a single
    /// label.
    private static func listedAddresses(of host: String) -> [String] {
        func absolute(_ name: String) -> String {
            name.lowercased() + (name.contains(".") && !name.hasSuffix(".") ? "." : "")
        }
        guard !HostAddress.isNumeric(host), case let name = absolute(host) else { return [] }
        let (text, folded) = (Bytes(text: withoutFinalDot(name)), { (byte: UInt8) in byte | 0x20 })
        // Block lists have 200,000 lines, so only candidates become strings.
        return lines(of: "/etc/hosts") { $0.starts(with: text) { folded($0) == folded($1) } }
            .filter { $0.dropFirst().contains { absolute($0) == name } }.compactMap { HostAddress.canonical($0[0]) }
    }

    /// The sources of addresses in their order, with their actions (nsswitch.conf(5)).
    private static var sources: ArraySlice<String> {
        lines(of: "/etc/nsswitch.conf").last { $0[0] == "hosts:" }?.dropFirst() ?? ["files", "dns"]
    }

    /// The search list without final dots (resolv.conf(5)).
    private static var searchDomains: [String] {
        let line = lines(of: "/etc/resolv.conf").last { $0[0] == "search" || $0[0] == "domain" } ?? []
        return line.dropFirst().map(withoutFinalDot).filter { !$0.isEmpty }
    }

    private static func withoutFinalDot(_ name: String) -> String {
        name.hasSuffix(".") ? String(name.dropLast()) : name
    }

    /// Returns all host names of a numeric address, without final dots. Can block forever (`SharedLookups`).
    ///
    /// As in Go 1.26 (`net/dnsclient_unix.go`, `goLookupPTR`), these are the names and aliases in /etc/hosts, or else
    /// all PTR records. `getnameinfo` would return only the first name.
    package static func names(of address: String) -> [String] {
        guard let bytes = HostAddress.bytes(address) else { return [] }
        let listed = lines(of: "/etc/hosts") { HostAddress.bytes(Bytes($0).text) == bytes }
            .filter { HostAddress.bytes($0[0]) == bytes }.flatMap { $0.dropFirst() }
        return (listed.isEmpty ? pointerRecords(of: bytes) : listed.map(withoutFinalDot)).filter(isHostName)
    }

    /// Returns whether a name is valid (RFC 1123, 2.1), with underscores as in Go 1.26 (`net/lookup.go`, `LookupAddr`).
    /// A label with an escaped dot could otherwise match the wildcard of another domain.
    private static func isHostName(_ name: String) -> Bool {
        let labels = name.split(separator: ".", omittingEmptySubsequences: false)
        func isValid(_ label: Substring) -> Bool {
            (1...63).contains(label.utf8.count) && label.first != "-" && label.last != "-"
                && label.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-" || $0 == "_") }
        }
        return name.utf8.count <= 253 && labels.allSatisfy(isValid) && !labels.joined().allSatisfy(\.isNumber)
    }

    /// Returns true if a numeric address is one of a host's addresses. Blocks like `names`.
    package static func host(_ host: String, hasAddress address: String) -> Bool {
        // Unlike Go, the C library ends a name at a zero byte, and regards names such as `127.1` as addresses.
        var number = in_addr()
        guard !host.utf8.contains(0), HostAddress.isNumeric(host) || (unsafe inet_aton(host, &number)) == 0,
            let bytes = HostAddress.bytes(address), let found = try? findAddresses(of: host)
        else { return false }
        return found.contains { HostAddress.bytes($0) == bytes }
    }

    /// Returns the words of the lines in a configuration file, without comments. An unreadable file has no lines.
    ///
    /// - Parameter isWanted: Selects a line by one of its words.
    private static func lines(of path: String, withWord isWanted: (ArraySlice<UInt8>) -> Bool = { _ in true })
        -> [[String]]
    {
        ((try? TextFile.readBytes(path)) ?? []).split(separator: UInt8(ascii: "\n")).compactMap { line in
            let words = line.prefix { $0 != UInt8(ascii: "#") }.split { $0 <= UInt8(ascii: " ") }
            return words.contains(where: isWanted) ? words.map { Bytes($0).text } : nil
        }
    }

    /// Looks up the PTR records of an address (RFC 1035, 3.5; RFC 3596, 2.5).
    private static func pointerRecords(of address: Bytes) -> [String] {
        let name =
            address.count == 4
            ? address.reversed().map { "\($0)." }.joined() + "in-addr.arpa."
            : address.reversed().map { "\(String($0 & 15, radix: 16)).\(String($0 >> 4, radix: 16))." }.joined()
                + "ip6.arpa."
        let found = try? querying(name) { () throws(Failure) in try response(for: name, type: pointerRecordType) }
        guard let response = found else { return [] }
        var names = [CChar](repeating: 0, count: maxMessageByteCount)
        let count = unsafe martlet_list_pointer_records(response, Int32(response.count), &names, Int32(names.count))
        return names.prefix(Int(count)).split(separator: 0).map { string(Array($0)) }
    }

    private static func string(_ text: [CChar]) -> String {
        String(decoding: text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }
}

extension NameResolver {
    /// The names come from the configuration and from the members of the cluster. Each client of `martlet gateway`
    /// adds two waiters with 3.5 kB, which outlast its timeout while the lookup is blocked.
    private static let lookups = SharedLookups<String, Result<[String], Failure>>(
        maxThreadCount: 256, maxWaiterCount: 32_768)

    /// Looks up the addresses of a host on its own thread, so that a name without a response delays no other name.
    ///
    /// - Parameter completion: Called on any thread.
    package static func lookUp(_ host: String, completion: @escaping @Sendable (Result<[String], Failure>) -> Void) {
        if HostAddress.isNumeric(host) { return completion(.success(HostAddress.destinations(of: host))) }
        lookups.run(host) {
            Result { () throws(Failure) in try findAddresses(of: host) }
        } completion: { result in
            completion(result ?? .failure(Failure("lookup \(host): too many lookups are in progress")))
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
    package func addresses(of host: String) throws(NameResolver.Failure) -> [String] {
        if let address = HostAddress.canonical(host) { return [address] }
        let start = firstLookup ?? clock.monotonicNanoseconds()
        firstLookup = start
        while true {
            do throws(NameResolver.Failure) {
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
///
/// The C library has no timeout for queries over TCP. A caller therefore starts a further thread for an overdue lookup,
/// and the first result counts. The patience doubles each time, because a blocked thread cannot be stopped.
package final class SharedLookups<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    /// Receives the result on any thread; nil if there are too many lookups, or the system has no thread for another
    /// one.
    package typealias Completion = @Sendable (Value?) -> Void

    private enum Admission {
        case starts, joined, rejected
    }

    private struct Lookup {
        var waiters: [Completion] = []
        /// The start of the latest thread, and the time after which another one may start, in nanoseconds.
        var start: UInt64
        var patienceNanoseconds: UInt64
    }

    private struct State {
        var lookups: [Key: Lookup] = [:]
        var threadCount = 0
    }

    private let state = Mutex(State())
    private let maxThreadCount: Int
    private let maxWaiterCount: Int
    private let patienceNanoseconds: UInt64

    /// - Parameters:
    ///   - maxWaiterCount: Maximum number of callers per lookup. A caller that starts a thread is always accepted.
    ///   - patienceNanoseconds: Time after which a lookup is overdue for the first time.
    package init(maxThreadCount: Int, maxWaiterCount: Int, patienceNanoseconds: UInt64 = 5_000_000_000) {
        self.maxThreadCount = maxThreadCount
        self.maxWaiterCount = maxWaiterCount
        self.patienceNanoseconds = patienceNanoseconds
    }

    /// Starts a lookup, unless one for the same key is in progress and not overdue.
    package func run(_ key: Key, lookup: @escaping @Sendable () -> Value, completion: @escaping Completion) {
        switch state.withLock({ admit(key, completion, &$0) }) {
        case .starts: if createThread(name: "lookup", { self.complete(key, lookup()) }) != 0 { complete(key, nil) }
        case .joined: break
        case .rejected: completion(nil)
        }
    }

    /// Runs a lookup, repeats it whenever it is overdue, and returns the first result; nil if there is none in time.
    package func wait(_ key: Key, nanoseconds: UInt64, lookup: @escaping @Sendable () -> Value) -> Value? {
        let (clock, monitor) = (RealClock(), Monitor())
        let result = Mutex<Value?>(nil)
        let deadline = clock.monotonicNanoseconds() + nanoseconds
        while clock.monotonicNanoseconds() < deadline {
            run(key, lookup: lookup) { value in
                guard let value else { return }
                monitor.withLock { result.withLock { $0 = value } }
                monitor.signal()
            }
            let next = min(deadline, clock.monotonicNanoseconds() + patienceNanoseconds)
            monitor.withLock {
                if result.withLock({ $0 == nil }) { monitor.wait(until: next) }
            }
            if let value = result.withLock({ $0 }) { return value }
        }
        return nil
    }

    private func admit(_ key: Key, _ completion: @escaping Completion, _ state: inout State) -> Admission {
        let now = RealClock().monotonicNanoseconds()
        let earlier = state.lookups[key].map { (start: $0.start, patience: $0.patienceNanoseconds) }
        guard state.threadCount < maxThreadCount, earlier.map({ now - $0.start >= $0.patience }) != false else {
            guard let count = state.lookups[key]?.waiters.count, count < maxWaiterCount else { return .rejected }
            state.lookups[key]?.waiters.append(completion)
            return .joined
        }
        state.threadCount += 1
        state.lookups[key] = Lookup(
            waiters: (state.lookups[key]?.waiters ?? []) + [completion], start: now,
            patienceNanoseconds: earlier.map { 2 * $0.patience } ?? patienceNanoseconds)
        return .starts
    }

    private func complete(_ key: Key, _ value: Value?) {
        let lookup = state.withLock { state in
            state.threadCount -= 1
            return state.lookups.removeValue(forKey: key)
        }
        for waiter in lookup?.waiters ?? [] { waiter(value) }
    }
}
