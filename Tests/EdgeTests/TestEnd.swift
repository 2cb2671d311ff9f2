import Edge
import Primitives
import Testing

/// The owner of a connection. Like the servers, it reads only after a notification or while `mayHaveInput` holds.
final class TestEnd {
    let connection: Connection
    let poller: Poller
    private(set) var received: Bytes = []
    private(set) var hasEnded = false
    private(set) var failure: NetworkError?
    var readByteCount = 64 << 10
    var isReading = true {
        didSet { read() }
    }

    init(_ connection: Connection, on poller: Poller) {
        self.connection = connection
        self.poller = poller
        let isAttached = connection.attach(to: poller) { [unowned self] in
            connection.flush()
            read()
        }
        #expect(isAttached)
    }

    deinit { connection.close() }

    private func read() {
        let buffer = UnsafeMutableBufferPointer(rebasing: poller.readBuffer[..<readByteCount])
        while isReading, !hasEnded, connection.mayHaveInput {
            switch connection.read(into: buffer) {
            case .bytes(let count): received += UnsafeBufferPointer(rebasing: buffer[..<count])
            case .wouldBlock: break
            case .end: hasEnded = true
            case .failed(let error): (hasEnded, failure) = (true, error)
            }
        }
    }

    func write(_ text: String) { connection.write(Bytes(text: text)) }

    /// Waits until the whole input has the length of the expected bytes, and compares them.
    func expect(_ bytes: Bytes, sourceLocation: SourceLocation = #_sourceLocation) throws {
        try poller.run(sourceLocation: sourceLocation) { received.count >= bytes.count || hasEnded }
        let isEqual = received == bytes
        #expect(isEqual, "\(received.count) of \(bytes.count) bytes", sourceLocation: sourceLocation)
    }

    func expect(_ text: String, sourceLocation: SourceLocation = #_sourceLocation) throws {
        try expect(Bytes(text: text), sourceLocation: sourceLocation)
    }

    func waitForEnd(sourceLocation: SourceLocation = #_sourceLocation) throws {
        try poller.run(sourceLocation: sourceLocation) { hasEnded }
    }
}
