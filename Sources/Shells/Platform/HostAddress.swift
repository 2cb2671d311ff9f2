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
        let text = String(address.prefix { $0 != "%" })
        var bytes = Bytes(repeating: 0, count: 16)
        if unsafe inet_pton(AF_INET, text, &bytes) == 1 { return Bytes(bytes.prefix(4)) }
        guard unsafe inet_pton(AF_INET6, text, &bytes) == 1 else { return nil }
        return bytes.starts(with: Bytes(repeating: 0, count: 10) + [0xFF, 0xFF]) ? Bytes(bytes.suffix(4)) : bytes
    }

    /// Returns true if a host is an address other than a loopback address and the unspecified one.
    package static func isRoutable(_ host: String) -> Bool {
        guard let address = bytes(host) else { return false }
        if address.count == 4 { return address[0] != 127 && address.contains { $0 != 0 } }
        return address.dropLast().contains { $0 != 0 } || address[15] > 1
    }

    /// The address of this machine: the source address for connections to the internet; nil if there is no route.
    ///
    /// No packet is sent: connecting a datagram socket only selects a route.
    package static var `default`: String? {
        let descriptor = socket(AF_INET, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        guard descriptor >= 0 else { return nil }
        defer { close(descriptor) }
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = UInt16(53).bigEndian
        // 198.51.100.1, an address for documentation (RFC 5737). It is routed like any other internet address.
        address.sin_addr.s_addr = UInt32(0xC633_6401).bigEndian
        var length = socklen_t(MemoryLayout<sockaddr_in>.size)
        let found = unsafe withUnsafeMutablePointer(to: &address) { pointer in
            unsafe pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                unsafe connect(descriptor, $0, length) == 0 && getsockname(descriptor, $0, &length) == 0
            }
        }
        var text = [CChar](repeating: 0, count: Int(INET_ADDRSTRLEN))
        guard found, unsafe inet_ntop(AF_INET, &address.sin_addr, &text, socklen_t(text.count)) != nil else {
            return nil
        }
        return String(decoding: text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }
}
