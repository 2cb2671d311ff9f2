internal import CPlatform
internal import Glibc
internal import Primitives

/// Access to the system's DNS resolver.
package enum NameResolver {
    /// An error of a lookup, with the same text as Go's resolver.
    package struct Failure: Error, Equatable, CustomStringConvertible {
        package let description: String

        package init(_ description: String) {
            self.description = description
        }
    }

    /// Looks up the SRV records of a service, such as `_etcd-server._tcp.example.com`. Blocks until the response
    /// arrives or the timeout in resolv.conf expires.
    package static func services(_ name: String) throws(Failure) -> [ServiceRecord] {
        // Maximum size of a DNS message.
        var response = Bytes(repeating: 0, count: 65_535)
        var error: Int32 = 0
        let length = unsafe martlet_query_names(
            name, Int32(ServiceRecord.type), &response, Int32(response.count), &error)
        guard length >= 0 else {
            // `h_errno` values from <netdb.h>: 1 is HOST_NOT_FOUND, 2 is TRY_AGAIN, and 4 is NO_DATA (the name has no
            // record of this type).
            let reason =
                switch error {
                case 1, 4: "no such host"
                case 2: "server misbehaving"
                default: "the name server failed"
                }
            throw Failure("lookup \(name): \(reason)")
        }
        guard let records = ServiceRecord.list(response: Bytes(response[..<Int(length)])) else {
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
            var text = [CChar](repeating: 0, count: Int(NI_MAXHOST))
            if unsafe getnameinfo(entry.ai_addr, entry.ai_addrlen, &text, socklen_t(text.count), nil, 0, NI_NUMERICHOST)
                == 0
            {
                addresses.append(string(text))
            }
            unsafe next = entry.ai_next
        }
        return addresses
    }

    /// Returns the host name of a numeric address, or nil if it has none.
    package static func name(of address: String) -> String? {
        var text = [CChar](repeating: 0, count: Int(NI_MAXHOST))
        return unsafe martlet_resolve_address(address, &text, Int32(text.count)) == 0 ? string(text) : nil
    }

    /// Returns true if a numeric address is one of a host's addresses.
    package static func host(_ host: String, hasAddress address: String) -> Bool {
        (try? addresses(of: host))?.contains(address) ?? false
    }

    private static func string(_ text: [CChar]) -> String {
        String(decoding: text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }
}
