internal import DequeModule
package import Primitives

/// Simple tokens. A token identifies a user and has the form `<16 random letters>.<log index>` (etcd v3.6
/// `server/auth/simple_token.go`). The index is that of the entry before the one that created the token. In the old
/// form of etcd before 3.5.3, it is that of the creating entry itself. Each etcd release accepts only its own form;
/// Martlet accepts both.
///
/// Every member creates the token when it applies the entry, and keeps it in memory only. A token expires on a member
/// that has not received it for `lifetimeNanoseconds`.
package struct SimpleTokens: Sendable {
    private struct Session: Sendable {
        var user: Bytes
        /// Time in nanoseconds of the monotonic clock.
        var expiry: UInt64
    }

    private let lifetimeNanoseconds: UInt64
    /// Time of the last call of `advance`.
    private var now: UInt64 = 0
    /// The sessions by the current form of their tokens.
    private var sessions: [Bytes: Session] = [:]
    /// Every token, with a time at which to test whether it has expired. Tokens that were used meanwhile return to the
    /// end.
    private var checks: Deque<(token: Bytes, time: UInt64)> = []
    /// The old form of the last token that was created.
    private var latestOldToken: Bytes?

    package init(lifetimeNanoseconds: UInt64) {
        self.lifetimeNanoseconds = lifetimeNanoseconds
    }

    package var count: Int { sessions.count }

    /// Returns the user of a token, and extends its lifetime; nil if the token is unknown, expired or was removed.
    package mutating func use(_ token: Bytes) -> Bytes? {
        guard let token = sessions[token] != nil ? token : Self.shifted(token, by: -1),
            var session = sessions[token], session.expiry > now
        else { return nil }
        session.expiry = expiry
        sessions[token] = session
        return session.user
    }

    /// Returns the next entry that may create a token; nil if no entry after `appliedIndex` can.
    package func missingEntry(of token: Bytes, appliedIndex: LogIndex) -> LogIndex? {
        guard let index = Self.index(of: token), index >= appliedIndex else { return nil }
        if index > appliedIndex { return index }
        // An idle cluster has no next entry, so a token of the last entry must not wait for it, even after its expiry.
        return token == latestOldToken ? nil : LogIndex(index.rawValue + 1)
    }

    /// Returns the old form of a token; nil if it does not have the form of a simple token.
    package static func oldForm(of token: Bytes) -> Bytes? { shifted(token, by: 1) }

    private static func shifted(_ token: Bytes, by offset: Int128) -> Bytes? {
        guard let index = index(of: token), let number = UInt64(exactly: Int128(index.rawValue) + offset) else {
            return nil
        }
        return Bytes(token.prefix { $0 != UInt8(ascii: ".") }) + Bytes(text: ".\(number)")
    }

    /// Returns the log index in a token; nil if the token does not have the form of a simple token.
    static func index(of token: Bytes) -> LogIndex? {
        let parts = token.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
        // Go accepts only digits.
        guard parts.count == 2, parts[1].allSatisfy({ (0x30...0x39).contains($0) }) else { return nil }
        return UInt64(Bytes(parts[1]).text).map { LogIndex($0) }
    }

    /// Creates the token for a log entry.
    ///
    /// - Parameter prefix: The random part of the token, chosen by the proposing member.
    mutating func assign(prefix: Bytes, index: LogIndex, to user: Bytes) -> Bytes {
        let token = prefix + Bytes(text: ".\(index.rawValue - 1)")
        latestOldToken = Self.oldForm(of: token)
        sessions[token] = Session(user: user, expiry: expiry)
        checks.append((token, expiry))
        return token
    }

    // MARK: Expiry

    /// End of the lifetime of a token that is created or used now.
    private var expiry: UInt64 {
        let (sum, overflow) = now.addingReportingOverflow(lifetimeNanoseconds)
        return overflow ? .max : sum
    }

    /// Time of the next call of `advance` that is necessary to release memory.
    ///
    /// The getter is `mutating` only to prevent an implicit copy of the tokens.
    package var nextDeadline: UInt64 { mutating get { checks.first?.time ?? .max } }

    /// Sets the time, in nanoseconds of the monotonic clock, and removes expired tokens.
    package mutating func advance(to now: UInt64) {
        self.now = now
        while let check = checks.first, check.time <= now {
            checks.removeFirst()
            guard let session = sessions[check.token] else { continue }
            if session.expiry <= now {
                sessions[check.token] = nil
            } else {
                checks.append((check.token, session.expiry))
            }
        }
    }

    mutating func removeAll(of user: Bytes) {
        sessions = sessions.filter { $0.value.user != user }
    }

    mutating func removeAll() {
        sessions = [:]
        checks = []
    }
}
