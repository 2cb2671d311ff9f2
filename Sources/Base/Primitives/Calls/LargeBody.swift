/// The part of the budget for responses that a message uses, as long as this object exists.
package final class ResponseCharge: Sendable {
    /// A report to the budget.
    package enum Event: Sendable {
        /// The message was converted, and now needs this number of bytes.
        case resized(Int)
        case released
    }

    private let report: @Sendable (Event) -> Void

    /// - Parameter report: Called on any thread.
    package init(report: @escaping @Sendable (Event) -> Void) { self.report = report }

    deinit { report(.released) }

    package func resize(to byteCount: Int) { report(.resized(byteCount)) }
}

/// The body of a large message. A transport retains it until the last byte is sent or discarded.
package final class LargeBody: Sendable {
    /// Valid only as long as the charge exists.
    package let bytes: SplicedBytes
    package let charge: ResponseCharge

    package init(_ bytes: SplicedBytes, charge: ResponseCharge) {
        self.bytes = bytes
        self.charge = charge
    }

    /// Returns a copy that stays valid.
    package func joined(after prefix: Bytes = []) -> Bytes {
        withExtendedLifetime(self) { bytes.joined(after: prefix) }
    }
}
