import Edge
import Platform
import Synchronization
import Testing

/// Time in nanoseconds after which a test stops waiting and fails.
let patienceNanoseconds: UInt64 = 60_000_000_000
/// A timeout in nanoseconds that never expires in a test.
let hourNanoseconds: UInt64 = 3_600_000_000_000

/// Passes values from any thread to a test.
final class Mailbox<Value: Sendable>: Sendable {
    private let values = Mutex<[Value]>([])
    private let wakeup = Wakeup()

    var isEmpty: Bool { values.withLock(\.isEmpty) }

    func put(_ value: Value) {
        values.withLock { $0.append(value) }
        wakeup.signal()
    }

    /// Waits for the next value.
    func take(sourceLocation: SourceLocation = #_sourceLocation) throws -> Value {
        let deadline = Poller.time() + patienceNanoseconds
        while isEmpty, Poller.time() < deadline { wakeup.wait(until: deadline) }
        try #require(!isEmpty, "no value has arrived", sourceLocation: sourceLocation)
        return values.withLock { $0.removeFirst() }
    }
}

extension Poller {
    /// Polls until a condition holds. A lost event fails the test, because the condition is not checked after the
    /// deadline.
    func run(sourceLocation: SourceLocation = #_sourceLocation, until condition: () -> Bool) throws {
        let deadline = Self.time() + patienceNanoseconds
        while !condition() {
            poll(timeoutNanoseconds: patienceNanoseconds)
            try #require(Self.time() < deadline, "the condition does not hold", sourceLocation: sourceLocation)
        }
    }
}
