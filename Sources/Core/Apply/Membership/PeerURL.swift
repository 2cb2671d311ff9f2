package import Primitives

/// A peer URL as accepted by etcd when a client adds a member: `http://host:port` or `https://host:port` without a
/// path, or any `unix:` or `unixs:` URL (etcd v3.6 `client/pkg/types/urls.go`). The syntax is that of `net/url` in Go
/// 1.25. An etcd member crashes if the list of members has a URL that it cannot parse.
package struct PeerURL: Equatable, Sendable {
    /// The URL with its scheme, host and path as written by Go. The ID of a founder depends on this text.
    package let text: Bytes

    /// Parses a URL. Returns nil if it is invalid.
    package init?(_ text: Bytes) {
        let trimmed = Self.trimmed(text)
        guard trimmed.allSatisfy({ $0 >= 0x20 && $0 != 0x7f }) else { return nil }
        let (beforeFragment, fragment) = Self.cut(trimmed[...], at: UInt8(ascii: "#"))
        guard Self.isWellEscaped(fragment ?? []), let colon = beforeFragment.firstIndex(of: UInt8(ascii: ":")),
            let scheme = Self.scheme(beforeFragment[..<colon])
        else { return nil }
        let isSocket = ["unix", "unixs"].contains(scheme.text)
        guard isSocket || ["http", "https"].contains(scheme.text) else { return nil }
        let (hierarchy, _) = Self.cut(beforeFragment[(colon + 1)...], at: UInt8(ascii: "?"))
        let slashes = hierarchy.prefix(hierarchy.starts(with: "//".utf8) ? 2 : 0)
        let authority = hierarchy[slashes.endIndex...].prefix { !slashes.isEmpty && $0 != UInt8(ascii: "/") }
        let path = hierarchy[authority.endIndex...]
        guard isSocket ? Self.isWellEscaped(path) : path.isEmpty,
            let normalized = Self.authority(authority, isSocket: isSocket)
        else { return nil }
        // Go omits an empty fragment.
        let end = trimmed[path.endIndex...].dropLast(fragment?.isEmpty == true ? 1 : 0)
        self.text = scheme + [UInt8(ascii: ":")] + slashes + normalized + Self.escapedPath(path) + end
    }

    /// Parses the URLs of a new member and returns them normalized and sorted.
    package static func list(_ texts: [Bytes]) throws(EtcdError) -> [Bytes] {
        let urls = texts.compactMap { PeerURL($0)?.text }
        guard !urls.isEmpty, urls.count == texts.count else { throw .memberBadURLs }
        return urls.sorted { $0.precedes($1) }
    }

    /// Returns a text without its leading and trailing white space.
    package static func trimmed(_ text: Bytes) -> Bytes {
        func spaceByteCount(_ scalars: some Sequence<Unicode.Scalar>) -> Int {
            scalars.lazy.prefix(while: \.properties.isWhitespace).reduce(0) { $0 + UTF8.width($1) }
        }
        let scalars = text.text.unicodeScalars
        return Bytes(text.dropFirst(spaceByteCount(scalars)).dropLast(spaceByteCount(scalars.reversed())))
    }

    // MARK: Components

    private static func cut(
        _ text: ArraySlice<UInt8>, at separator: UInt8
    ) -> (before: ArraySlice<UInt8>, after: ArraySlice<UInt8>?) {
        guard let position = text.firstIndex(of: separator) else { return (text, nil) }
        return (text[..<position], text[(position + 1)...])
    }

    private static func isLetter(_ byte: UInt8) -> Bool {
        (UInt8(ascii: "a")...UInt8(ascii: "z")).contains(byte | 0x20)
    }

    private static func isDigit(_ byte: UInt8) -> Bool { (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte) }

    private static func scheme(_ text: ArraySlice<UInt8>) -> Bytes? {
        guard let first = text.first, isLetter(first),
            text.allSatisfy({ isLetter($0) || isDigit($0) || "+-.".utf8.contains($0) })
        else { return nil }
        return text.map { isLetter($0) ? $0 | 0x20 : $0 }
    }

    /// Whether every `%` is followed by two hexadecimal digits.
    private static func isWellEscaped(_ text: ArraySlice<UInt8>) -> Bool {
        text.indices.allSatisfy { position in
            text[position] != UInt8(ascii: "%") || escapedByte(text, at: position) != nil
        }
    }

    private static func escapedByte(_ text: ArraySlice<UInt8>, at position: Int) -> UInt8? {
        guard position + 2 < text.endIndex, let high = text[position + 1].hexDigitValue,
            let low = text[position + 2].hexDigitValue
        else { return nil }
        return high << 4 | low
    }

    /// Returns a path with all its escapes renewed if one is missing. A relative path is opaque, and has no escapes.
    private static func escapedPath(_ path: ArraySlice<UInt8>) -> Bytes {
        guard path.first == UInt8(ascii: "/"),
            !path.allSatisfy({ isLetter($0) || isDigit($0) || "-._~!$&'()*+,;=:@[]%/".utf8.contains($0) }),
            let decoded = PercentEncoding.decode(path)
        else { return Bytes(path) }
        return Bytes(text: PercentEncoding.encode(path: Bytes(text: decoded)))
    }

    // MARK: Host and port

    /// Parses an optional user, a host and a port. Returns nil if the text is invalid.
    private static func authority(_ text: ArraySlice<UInt8>, isSocket: Bool) -> Bytes? {
        let user = text[..<(text.lastIndex(of: UInt8(ascii: "@")).map { $0 + 1 } ?? text.startIndex)]
        guard isWellEscaped(user),
            user.allSatisfy({ isLetter($0) || isDigit($0) || "-._~!$&'()*+,;=:%@".utf8.contains($0) })
        else { return nil }
        let address = text[user.endIndex...]
        let colon = address.last == UInt8(ascii: "]") ? nil : address.lastIndex(of: UInt8(ascii: ":"))
        let (name, port) = (address[..<(colon ?? address.endIndex)], address[(colon ?? address.endIndex)...])
        guard isSocket || !port.isEmpty, port.dropFirst().allSatisfy(isDigit) else { return nil }
        if name.first == UInt8(ascii: "[") { return isBracketedAddress(name) ? Bytes(text) : nil }
        guard isSocket || !name.contains(UInt8(ascii: ":")) else { return nil }
        return escapedHost(name).map { user + $0 + port }
    }

    /// Returns whether a host is an IPv6 address in brackets, with an optional zone after `%25`.
    private static func isBracketedAddress(_ host: ArraySlice<UInt8>) -> Bool {
        let (address, zone) = cut(host.dropFirst().dropLast(), at: UInt8(ascii: "%"))
        guard host.last == UInt8(ascii: "]"), address.contains(UInt8(ascii: ":")), IPAddress(text: address) != nil
        else { return false }
        guard let zone else { return true }
        // etcd cannot read the escapes that it writes for other characters of a zone.
        return zone.starts(with: "25".utf8) && zone.count > 2 && zone.allSatisfy(isHostCharacter)
    }

    private static func isHostCharacter(_ byte: UInt8) -> Bool {
        isLetter(byte) || isDigit(byte) || "-_.~!$&'()*+,;=:<>\"".utf8.contains(byte)
    }

    /// Returns a host name with non-ASCII characters escaped. It must not contain escaped ASCII characters, except `%`.
    private static func escapedHost(_ name: ArraySlice<UInt8>) -> Bytes? {
        var escaped: Bytes = []
        var position = name.startIndex
        while position < name.endIndex {
            var byte = name[position]
            if byte == UInt8(ascii: "%") {
                guard let value = escapedByte(name, at: position), value >= 0x80 || value == byte else { return nil }
                byte = value
                position += 2
            } else if byte < 0x80, !isHostCharacter(byte) {
                return nil
            }
            position += 1
            escaped += isHostCharacter(byte) ? [byte] : Bytes(text: "%" + String(byte, radix: 16, uppercase: true))
        }
        return escaped
    }
}
