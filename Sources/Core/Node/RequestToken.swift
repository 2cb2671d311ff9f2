package import Primitives

/// Identifies a pending request in the shell. The core only returns it with the response.
///
/// ```
///  63       61 60                                  0
/// +-----------+-------------------------------------+
/// | requester | number, chosen by the requester     |
/// +-----------+-------------------------------------+
/// ```
package struct RequestToken: RawRepresentable, Hashable, Sendable {
    /// The part of the shell or core that receives the response. All are listed here, so that tokens are unique.
    package enum Requester: UInt64 {
        /// A client's gRPC call. The upper half of its number is the index of a slot, of which there are at most 2^28.
        case call
        /// A step of a lock or an election.
        case lock
        /// An HTTP request for monitoring.
        case monitoring
        /// A request of another member.
        case peer
        /// A request of this member itself.
        case member
    }

    package var rawValue: UInt64

    package init(rawValue: UInt64) { self.rawValue = rawValue }

    package init(_ requester: Requester, _ number: UInt64) {
        rawValue = requester.rawValue << Self.numberBitCount | number & Self.greatestNumber
    }

    package var requester: Requester {
        guard let requester = Requester(rawValue: rawValue >> Self.numberBitCount) else {
            unreachable("a token has a requester")
        }
        return requester
    }

    /// The number chosen by the requester.
    package var number: UInt64 { rawValue & Self.greatestNumber }

    private static let numberBitCount: UInt64 = 61
    /// Higher bits of a number are discarded.
    package static let greatestNumber: UInt64 = 1 << numberBitCount - 1
}

extension RequestToken {
    package init(_ call: CallID) {
        self.init(rawValue: UInt64(call.index) << 32 | UInt64(call.generation))
    }

    /// True if the request is a call through the JSON gateway.
    var isGateway: Bool { requester == .call && CallID(self).isGateway }
}

extension CallID {
    package init(_ token: RequestToken) {
        self.init(
            index: UInt32(truncatingIfNeeded: token.rawValue >> 32),
            generation: UInt32(truncatingIfNeeded: token.rawValue))
    }
}
