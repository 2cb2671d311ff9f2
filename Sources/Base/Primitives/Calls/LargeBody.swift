/// The body of a large response. A transport retains it until the last byte is sent or discarded.
package final class LargeBody: Sendable {
    /// Valid only as long as this object exists.
    package let bytes: SplicedBytes
    private let whenReleased: @Sendable () -> Void

    /// - Parameter whenReleased: Called on any thread once the bytes are no longer used.
    package init(_ bytes: SplicedBytes, whenReleased: @escaping @Sendable () -> Void) {
        self.bytes = bytes
        self.whenReleased = whenReleased
    }

    deinit { whenReleased() }

    /// Returns a copy that stays valid.
    package func joined() -> Bytes { withExtendedLifetime(self) { bytes.joined() } }
}
