internal import Glibc
internal import Primitives
internal import Synchronization

/// The file descriptors that the connections of one kind may use, so that no single kind excludes the others or the
/// member's files.
///
/// The system always assigns the lowest free descriptor. A descriptor's number therefore shows how many are in use.
///
/// ```
/// 0                                          limit - reserve                    limit
/// | clients ─────────────────────────────────────>|                               |
/// | optional outgoing connections ────────────────────>|                          |
/// | probes, at most an eighth of the limit ──────────────────────────>|           |
/// | peers, at most half ─────────────────────────────────────────────>|           |
/// | files and other outgoing connections ────────────────────────────────────────>|
/// ```
///
/// Probes may use a sixth of the reserve, and peers a third. A flood of clients and of one of these kinds therefore
/// leaves descriptors for the other kind.
///
/// A network may have at most 16 times as many connections as are still free (dynamic thresholds; Choudhury and Hahne,
/// 1998). It therefore leaves room for others, even if its connections wait long for their turns. Two networks
/// together can still use all descriptors.
package final class DescriptorBudget: Sendable {
    /// The users of a port.
    package enum Kind: Sendable {
        case clients, peers, probes
    }

    /// The decision about a new connection. Unless it is admitted, it must be closed.
    enum Decision {
        case admitted
        /// The remaining descriptors are left for smaller networks.
        case aboveShare
        case exhausted
    }

    /// The number of connections that a network may have for each free descriptor.
    private static let shareFactor = 16
    /// The reserve of etcd (etcd v3.6 `server/embed/etcd.go`). With a high limit, it is a sixteenth.
    private static let minReserve: Int32 = 150

    /// Number of outgoing connections for requests that are not optional: half of the smallest reserve for files.
    package static let guaranteedOutgoingCount = Int(minReserve / 6)

    /// The descriptors of the reserve that probes and peers share, and how many of them the connections may use.
    private let reserved: Range<Int32>
    private let maxReservedCount: Int
    let maxCount: Int
    /// The number of connections that a listener accepts per poll. The server of probes has the acceptor's thread, and
    /// can usually take so many in the same poll.
    let batchCount: Int
    /// The number of connections that can still reach the server of probes after it has become congested
    /// (`ConnectionSink.isCongested`); 0 for other kinds.
    package let lateCount: Int
    /// The number of all connections, of those in the reserve, and of those of each network with any.
    private let counts = Mutex((all: 0, reserved: 0, networks: [UInt64: Int]()))

    /// - Parameter limit: The limit of open files; nil for that of the process.
    package init(_ kind: Kind, limit: Int32? = nil) throws(NetworkError) {
        let limit = limit ?? Self.processLimit
        guard limit > Self.minReserve else { throw .descriptorLimitTooLow(limit) }
        let reserve = Self.reserve(of: limit)
        reserved = limit - reserve..<limit - reserve / 3
        (maxReservedCount, maxCount) =
            switch kind {
            case .clients: (0, .max)
            case .probes: (Int(reserve / 6), Int(limit / 8))
            case .peers: (Int(reserve / 3), Int(limit / 2))
            }
        batchCount = kind == .probes ? min(16, max(1, maxCount / 32)) : 64
        lateCount = kind == .probes ? 2 * batchCount : 0
    }

    /// The number of connections that a server should keep, so that a new one still finds a descriptor and can replace
    /// an idle one.
    package var maxKeptCount: Int { maxCount - maxCount / 4 }

    /// The number of connections that a server should own, including new ones that wait for it. The acceptor needs the
    /// rest, or the connections of a batch would replace each other before it reads their first bytes.
    package var maxOwnedCount: Int { maxCount - maxCount / 8 }

    /// The lowest descriptor that an optional outgoing connection may not use.
    static func maxOptionalDescriptor(limit: Int32?) -> Int32 {
        let limit = limit ?? processLimit
        return limit - reserve(of: limit) / 6 * 5
    }

    private static func reserve(of limit: Int32) -> Int32 { max(minReserve, limit / 16) }

    private static var processLimit: Int32 {
        var limits = rlimit()
        guard unsafe getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limits) == 0 else { return .max }
        return Int32(clamping: limits.rlim_cur)
    }

    /// Counts the descriptor of a new connection, if there is room for it.
    ///
    /// - Parameters:
    ///   - network: The client's `ConnectionOrigin.network`.
    ///   - yieldingCount: The connections of other networks that would yield their descriptors. They do not reduce the
    ///     network's share.
    func admit(_ descriptor: Int32, from network: UInt64, yieldingCount: Int = 0) -> Decision {
        counts.withLock { counts in
            let ownCount = Int(max(0, reserved.lowerBound - descriptor)) + maxReservedCount - counts.reserved
            let freeCount = min(ownCount, Int(reserved.upperBound - descriptor), maxCount - counts.all)
            guard freeCount > 0 else { return .exhausted }
            let share = Self.shareFactor * (freeCount + yieldingCount)
            guard counts.networks[network, default: 0] < share else { return .aboveShare }
            counts.all += 1
            if reserved.contains(descriptor) { counts.reserved += 1 }
            counts.networks[network, default: 0] += 1
            return .admitted
        }
    }

    func count(of network: UInt64) -> Int { counts.withLock { $0.networks[network, default: 0] } }

    func release(_ descriptor: Int32, from network: UInt64) {
        counts.withLock { counts in
            guard let count = counts.networks[network] else { unreachable("only admitted connections are released") }
            counts.all -= 1
            if reserved.contains(descriptor) { counts.reserved -= 1 }
            counts.networks[network] = count > 1 ? count - 1 : nil
        }
    }
}
