internal import Environment
package import Primitives

/// A fast and deterministic key for signed tokens. It offers no security. All members of a simulated cluster have the
/// same key.
package struct SimulatedTokenKey: TokenKey {
    package init() {}

    package var algorithm: String { "SIMULATED" }

    package func signature(of text: Bytes) -> Bytes? {
        var hash = TraceHash()
        unsafe hash.mix(text.span.bytes)
        return Bytes(bigEndian: hash.value)
    }

    package func verifies(_ signature: Bytes, of text: Bytes) -> Bool { signature == self.signature(of: text) }
}
