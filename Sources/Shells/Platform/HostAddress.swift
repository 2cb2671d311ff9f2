internal import DNS
internal import Glibc
internal import Primitives

/// The addresses of hosts.
package enum HostAddress {
    /// Returns true if a host is an address, and false if it is a name.
    package static func isNumeric(_ host: String) -> Bool {
        var address = in6_addr()
        return unsafe inet_pton(AF_INET, host, &address) == 1 || inet_pton(AF_INET6, host, &address) == 1
    }

    /// Returns the 4 or 16 bytes of a numeric address without its zone; nil for a name. An IPv4-mapped address has 4.
    static func bytes(_ address: String) -> Bytes? {
        // The C library would end the text at a zero byte.
        guard !address.utf8.contains(0) else { return nil }
        let text = String(address.prefix { $0 != "%" })
        var bytes = Bytes(repeating: 0, count: 16)
        if unsafe inet_pton(AF_INET, address, &bytes) == 1 { return Bytes(bytes.prefix(4)) }
        guard unsafe inet_pton(AF_INET6, text, &bytes) == 1 else { return nil }
        return unmapped(bytes)
    }

    private static func unmapped(_ bytes: Bytes) -> Bytes {
        bytes.starts(with: Bytes(repeating: 0, count: 10) + [0xFF, 0xFF]) ? Bytes(bytes.suffix(4)) : bytes
    }

    /// Returns a numeric address in its usual spelling (RFC 5952), with its zone; nil for a name.
    package static func canonical(_ address: String) -> String? {
        bytes(address).flatMap(text).map { $0 + address.drop { $0 != "%" } }
    }

    /// Removes the zone of an address that is not link-local. Linux ignores it, but the C library can reject it.
    package static func withoutUnusedZone(_ address: String) -> String {
        guard let bytes = bytes(address), bytes.count == 4 || bytes[0] != 0xFE || bytes[1] & 0xC0 != 0x80 else {
            return address
        }
        return String(address.prefix { $0 != "%" })
    }

    /// Returns the text of an address with 4 or 16 bytes. An IPv4-mapped address has that of its IPv4 address.
    static func text(of address: Bytes) -> String? {
        let bytes = unmapped(address)
        var text = Bytes(repeating: 0, count: Int(INET6_ADDRSTRLEN))
        guard unsafe inet_ntop(bytes.count == 4 ? AF_INET : AF_INET6, bytes, &text, socklen_t(text.count)) != nil else {
            return nil
        }
        return Bytes(text.prefix { $0 != 0 }).text
    }

    /// Returns the addresses that a connection to a numeric address tries. As in Go, `::` also denotes the local system
    /// if IPv6 is disabled (Go 1.26 `net/ipsock.go`).
    package static func destinations(of address: String) -> [String] {
        canonical(address) == "::" ? [address, "0.0.0.0"] : [address]
    }

    /// Returns true if a host is an address other than a loopback address and the unspecified one.
    package static func isRoutable(_ host: String) -> Bool {
        bytes(host)?.contains { $0 != 0 } == true && !isLoopback(host)
    }

    /// The address of this machine: the source address for connections to the internet; nil if there is no route.
    ///
    /// The destination is an address for documentation (RFC 5737). It is routed like any other internet address.
    package static var `default`: String? { source(for: "198.51.100.1") }

    /// Returns numeric addresses in the order in which they should be tried.
    static func sortedByPreference(_ addresses: [String]) -> [String] {
        guard addresses.count > 1 else { return addresses }
        let ranked = addresses.compactMap { text in
            bytes(text).map { (text: text, rank: DestinationRank($0, source: source(for: text).flatMap(bytes))) }
        }
        return ranked.sorted { $0.rank < $1.rank }.map(\.text)
    }

    /// Alternates between IPv4 and IPv6, so that a broken family hardly delays a connection (RFC 8305, section 4).
    static func interleaved(_ addresses: [String]) -> [String] {
        let isFirstFamily = { (address: String) in address.contains(":") == addresses.first?.contains(":") }
        let (first, second) = (addresses.filter(isFirstFamily), addresses.filter { !isFirstFamily($0) })
        return zip(first, second).flatMap { [$0, $1] } + first.dropFirst(second.count) + second.dropFirst(first.count)
    }

    private static func isLoopback(_ host: String) -> Bool {
        guard let address = bytes(host) else { return false }
        return address.count == 4 ? address[0] == 127 : address == Bytes(repeating: 0, count: 15) + [1]
    }

    /// Returns the source address of connections to a numeric address; nil if there is no route.
    ///
    /// No packet is sent: connecting a datagram socket only selects a route.
    private static func source(for destination: String) -> String? {
        guard let descriptor = try? connect(to: destination, port: 53, usesTCP: false) else { return nil }
        defer { close(descriptor) }
        var name = sockaddr_storage()
        return unsafe withUnsafeMutableBytes(of: &name) { name in
            var entry = unsafe addrinfo()
            unsafe entry.ai_addr = name.baseAddress?.assumingMemoryBound(to: sockaddr.self)
            unsafe entry.ai_addrlen = socklen_t(name.count)
            return unsafe getsockname(descriptor, entry.ai_addr, &entry.ai_addrlen) == 0 ? text(of: entry) : nil
        }
    }

    /// Returns a socket that does not block, and is connected to a numeric address or has begun its handshake.
    static func connect(to address: String, port: UInt16, usesTCP: Bool) throws(LookupError.Reason) -> Int32 {
        var hints = unsafe addrinfo()
        unsafe hints.ai_flags = AI_NUMERICHOST
        var list: UnsafeMutablePointer<addrinfo>?
        let host = withoutUnusedZone(address)
        guard unsafe getaddrinfo(host, String(port), &hints, &list) == 0, let entry = unsafe list?.pointee else {
            throw .system("invalid address")
        }
        defer { unsafe freeaddrinfo(list) }
        let type = (usesTCP ? SOCK_STREAM : SOCK_DGRAM).rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue
        let descriptor = unsafe socket(entry.ai_family, Int32(type), 0)
        guard descriptor >= 0 else { throw .system(SystemError.text(errno)) }
        if unsafe Glibc.connect(descriptor, entry.ai_addr, entry.ai_addrlen) == 0 || errno == EINPROGRESS {
            return descriptor
        }
        defer { close(descriptor) }
        throw .system(SystemError.text(errno))
    }

    /// Returns the numeric address in a result of `getaddrinfo`.
    static func text(of entry: addrinfo) -> String? {
        var text = [CChar](repeating: 0, count: Int(NI_MAXHOST))
        guard
            unsafe getnameinfo(entry.ai_addr, entry.ai_addrlen, &text, socklen_t(text.count), nil, 0, NI_NUMERICHOST)
                == 0
        else { return nil }
        return String(decoding: text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }
}
