package import Primitives

/// The position of a destination among the addresses of a host (RFC 6724, section 6, rules 1, 2, 5, 6 and 8). A lower
/// rank is tried earlier.
package struct DestinationRank: Comparable {
    private struct Policy {
        let prefix: Bytes
        let bitCount: Int
        let precedence: Int
    }

    /// The default policies for IPv6, with the longest prefix first (section 2.1). Their labels are distinct.
    private static let policies = [
        Policy(prefix: Bytes(repeating: 0, count: 15) + [1], bitCount: 128, precedence: 50),
        Policy(prefix: Bytes(repeating: 0, count: 12), bitCount: 96, precedence: 1),
        Policy(prefix: [0x20, 0x01, 0, 0], bitCount: 32, precedence: 5),
        Policy(prefix: [0x20, 0x02], bitCount: 16, precedence: 30),
        Policy(prefix: [0x3F, 0xFE], bitCount: 16, precedence: 1),
        Policy(prefix: [0xFE, 0xC0], bitCount: 10, precedence: 1),
        Policy(prefix: [0xFC], bitCount: 7, precedence: 3),
        Policy(prefix: [], bitCount: 0, precedence: 40),
    ]
    private static let ipv4Precedence = 35

    /// The results of the rules, in their order.
    private let values: [Int]

    /// Ranks an address with 4 or 16 bytes.
    ///
    /// - Parameter source: The source address of connections to it; nil if there is no route.
    package init(_ destination: Bytes, source: Bytes?) {
        let (scope, label) = (Self.scope(of: destination), Self.label(of: destination))
        let mismatches = [source == nil, source.map(Self.scope) != scope, source.flatMap(Self.label) != label]
        let precedence = label.map { Self.policies[$0].precedence } ?? Self.ipv4Precedence
        values = mismatches.map { $0 ? 1 : 0 } + [-precedence, scope]
    }

    package static func < (left: Self, right: Self) -> Bool { left.values.lexicographicallyPrecedes(right.values) }

    /// Returns the index of an address's policy; nil for IPv4.
    private static func label(of address: Bytes) -> Int? {
        address.count == 4 ? nil : policies.firstIndex { has(address, $0.prefix, bitCount: $0.bitCount) }
    }

    /// Returns the scope of a unicast address (section 3).
    private static func scope(of address: Bytes) -> Int {
        let (link, site, global) = (2, 5, 14)
        if address.count == 4 {
            return address.starts(with: [127]) || address.starts(with: [169, 254]) ? link : global
        }
        if address == policies[0].prefix || has(address, [0xFE, 0x80], bitCount: 10) { return link }
        return has(address, [0xFE, 0xC0], bitCount: 10) ? site : global
    }

    private static func has(_ address: Bytes, _ prefix: Bytes, bitCount: Int) -> Bool {
        (0..<bitCount).allSatisfy { (address[$0 / 8] ^ prefix[$0 / 8]) & 0x80 >> ($0 % 8) == 0 }
    }
}
