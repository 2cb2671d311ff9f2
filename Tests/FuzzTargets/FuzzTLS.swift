import Edge
import Glibc
import Primitives

/// Runs two TLS connections, and relays, splits and damages the records between them.
///
/// ```
///   client <──> relay <── wires ──> relay <──> server
/// ```
func fuzzTLS(_ choices: Choices, _ traffic: Traffic) {
    let contexts = choices.pick(TLSContexts.all)
    let descriptors = openDescriptors()
    weak var released: Connection?
    do {
        let link = TLSLink(contexts, choices, traffic)
        released = link.sides[1].connection
        if !choices.oneIn(3) { link.settle() }
        while !choices.isEmpty { link.step() }
        link.finish()
    }
    assertAlways(released == nil, "a closed connection is not released")
    assertAlways(openDescriptors() == descriptors, "a descriptor is not closed")
}

/// Returns the open descriptors among those that an input can receive.
private func openDescriptors() -> [Int32] { (0..<64).filter { fcntl($0, F_GETFD) >= 0 } }

private struct TLSContexts {
    let client: TLSContext
    let server: TLSContext

    /// TLS 1.3 and 1.2, each without and with the client's certificate.
    static let all: [TLSContexts] = {
        let paths = [certificate, key].map(temporaryFile)
        // A store keeps its certificates if their files disappear.
        defer { for path in paths { unlink(path) } }
        return (0..<4).map { variant in
            var files = CertificateFiles()
            (files.certificate, files.key, files.trustsAllServers) = (paths[0], paths[1], true)
            files.protocols.acceptsTLS13 = variant % 2 == 0
            if variant >= 2 { files.authorities = paths[0] }
            guard let store = try? CertificateStore(files, reportFailure: { _ in }),
                let client = try? TLSContext(store, as: .client),
                let server = try? TLSContext(store, as: .server(offersHTTP2: true))
            else { unreachable("the certificate is valid") }
            return TLSContexts(client: client, server: server)
        }
    }()

    private static func temporaryFile(_ text: String) -> String {
        var template = Array("/tmp/martlet-fuzz-XXXXXX".utf8CString)
        let descriptor = mkstemp(&template)
        defer { close(descriptor) }
        assertAlways(write(descriptor, text, text.utf8.count) == text.utf8.count, "cannot write a file")
        return template.dropLast().map { UInt8($0) }.text
    }

    /// A self-signed certificate. Signatures with Ed25519 have a constant length, so an input always damages the same
    /// fields.
    private static let certificate = """
        -----BEGIN CERTIFICATE-----
        MIIBRTCB+KADAgECAhRkrTZ1z/eZpE9bS7fHtgbdqWR9ZzAFBgMrZXAwDzENMAsG
        A1UEAwwEZnV6ejAgFw0yNjEyMjYyMzM4NDRaGA8yMTI2MTIwMjIzMzg0NFowDzEN
        MAsGA1UEAwwEZnV6ejAqMAUGAytlcAMhAHNtSWJoayJo3iPC0zQ16X75DUAib95t
        gj+UwYNCKoUso2QwYjAdBgNVHQ4EFgQU/4zlwItcdLMuAfu6RTBge/aq9D4wHwYD
        VR0jBBgwFoAU/4zlwItcdLMuAfu6RTBge/aq9D4wDwYDVR0TAQH/BAUwAwEB/zAP
        BgNVHREECDAGhwR/AAABMAUGAytlcANBAMz1l6Zp/zu8PH/5fK1oe/Tb5SxmF6Yu
        rI512YKs5Z/5/02YUKCOZZdiVAWJTm8lzx5ZjjzTl9o9AKVzo+fu5Qw=
        -----END CERTIFICATE-----

        """
    /// The certificate's key, which protects nothing.
    private static let key = """
        -----BEGIN PRIVATE KEY-----
        MC4CAQAwBQYDK2VwBCIEINJYxOcvjwjwyIGylSQyLvZ8BvlTDmGqJZlBYFOTAx8k
        -----END PRIVATE KEY-----

        """
}

/// A connection, and an owner that uses it only after a notification or while `mayHaveInput` holds.
private final class TLSSide {
    enum Phase {
        case handshaking, open
        /// The input has ended. Output is still possible.
        case ended
        case failed
    }

    /// Maximum length in bytes of the plaintext in one direction. It exceeds the buffers of a socket.
    static let maxByteCount = 600 << 10
    /// The plaintext of both directions. Its period is not a divisor of any buffer's size.
    private static let plaintext = (0..<maxByteCount).map { UInt8($0 % 251) }

    let connection: Connection
    /// The other end of the connection's socket, without TLS.
    let relay: Connection
    /// The records of this side that the other side's relay has not received.
    var wire: Bytes = []
    var hasWireEnded = false
    /// Upper bound of the further attempts without a result. Each consumes a record or a notification.
    var idleAttemptCount = 2
    private(set) var phase = Phase.handshaking
    private(set) var sentCount = 0
    private(set) var receivedCount = 0
    private(set) var isOutputClosed = false
    private let poller: Poller
    private let context: TLSContext
    private let isServer: Bool
    private var isNotified = false

    init(_ context: TLSContext, isServer: Bool, on poller: Poller) {
        guard let pair = Connection.pair() else { unreachable("no descriptors are available") }
        (connection, relay) = pair
        self.poller = poller
        self.context = context
        self.isServer = isServer
        let isAttached = connection.attach(to: poller) { [unowned self] in
            isNotified = true
            idleAttemptCount += 2
        }
        assertAlways(isAttached && relay.attach(to: poller) {}, "cannot observe a socket")
    }

    var canWrite: Bool { phase != .handshaking && phase != .failed && !isOutputClosed }

    func write(partCounts: [Int]) {
        Self.plaintext.withUnsafeBytes { whole in
            connection.write(
                partCounts.map { count in
                    let part = whole[sentCount...].prefix(count)
                    sentCount += part.count
                    return UnsafeRawBufferPointer(rebasing: part)
                })
        }
    }

    func closeOutput() {
        connection.closeOutput()
        isOutputClosed = true
    }

    func close() {
        connection.close()
        (phase, isOutputClosed) = (.failed, true)
    }

    /// Handles a notification or reads once. Returns false if there is nothing to do until the next notification.
    func takeTurn(readByteCount: Int) -> Bool {
        let wasNotified = exchange(&isNotified, with: false)
        if wasNotified { connection.flush() }
        guard phase == .handshaking || phase == .open, wasNotified || connection.mayHaveInput else {
            return wasNotified
        }
        if phase == .handshaking { continueHandshake() } else { read(byteCount: readByteCount) }
        assertAlways(idleAttemptCount >= 0, "mayHaveInput holds without input")
        return true
    }

    private func continueHandshake() {
        do {
            if try connection.continueHandshake(context, asServer: isServer) { phase = .open }
            idleAttemptCount -= 1
        } catch {
            close()
        }
    }

    private func read(byteCount: Int) {
        let buffer = UnsafeMutableBufferPointer(rebasing: poller.readBuffer[..<byteCount])
        switch connection.read(into: buffer) {
        case .bytes(let count):
            assertAlways(count > 0 && count <= min(byteCount, Self.maxByteCount - receivedCount), "a wrong length")
            let expected = Self.plaintext[receivedCount..<receivedCount + count]
            assertAlways(
                expected == Bytes(UnsafeBufferPointer(rebasing: buffer[..<count]))[...], "the plaintext has changed")
            receivedCount += count
        case .wouldBlock: idleAttemptCount -= 1
        case .end: phase = .ended
        case .failed: phase = .failed
        }
    }

    /// Moves the connection's output to the wire. Returns whether anything has changed.
    func collect() -> Bool {
        let before = (wire.count, hasWireEnded, relay.unsentByteCount)
        relay.flush()
        while !hasWireEnded, relay.mayHaveInput {
            switch relay.read(into: poller.readBuffer) {
            case .bytes(let count): wire += UnsafeBufferPointer(rebasing: poller.readBuffer[..<count])
            case .wouldBlock: break
            case .end, .failed: hasWireEnded = true
            }
        }
        return before != (wire.count, hasWireEnded, relay.unsentByteCount)
    }
}

private final class TLSLink {
    let sides: [TLSSide]
    private let poller: Poller
    private let choices: Choices
    private let traffic: Traffic
    /// Whether records were damaged or a socket was closed, so that plaintext can be lost.
    private var isDisturbed = false

    private static let byteCounts = [1, 0, 2, 5, 100, 4096, 16_383, 16_384, 16_385, 65_536]
    /// Plaintext records: `close_notify`, a warning, a fatal alert, ChangeCipherSpec, HelloRequest, no data, and a
    /// header only.
    private static let records: [Bytes] = [
        [21, 3, 3, 0, 2, 1, 0], [21, 3, 3, 0, 2, 1, 90], [21, 3, 3, 0, 2, 2, 40], [20, 3, 3, 0, 1, 1],
        [22, 3, 3, 0, 4, 0, 0, 0, 0], [22, 3, 3, 0, 0], [23, 3, 3, 0, 0], [23, 3, 3, 0x40, 0], [23, 3, 3, 0xff, 0xff],
    ]

    init(_ contexts: TLSContexts, _ choices: Choices, _ traffic: Traffic) {
        guard let poller = try? Poller() else { unreachable("no descriptors are available") }
        self.poller = poller
        self.choices = choices
        self.traffic = traffic
        sides = [
            TLSSide(contexts.client, isServer: false, on: poller), TLSSide(contexts.server, isServer: true, on: poller),
        ]
    }

    func step() {
        let index = choices.below(2)
        let (side, other) = (sides[index], sides[1 - index])
        switch choices.below(16) {
        case 0, 1: poller.poll(timeoutNanoseconds: 0)
        case 2, 3, 4: _ = side.takeTurn(readByteCount: max(1, choices.pick(Self.byteCounts)))
        case 5, 6, 7:
            guard side.canWrite else { break }
            let before = side.sentCount
            side.write(partCounts: (0...choices.below(4)).map { _ in choices.pick(Self.byteCounts) })
            traffic.byteCount += side.sentCount - before
        case 8, 9: _ = forward(from: side, to: other, byteCount: choices.oneIn(2) ? choices.below(1024) : .max)
        case 10: _ = forward(from: side, to: other, byteCount: choices.pick(Self.byteCounts))
        case 11: _ = round()
        case 12: settle()
        case 13: if side.canWrite { side.closeOutput() }
        default: disturb(side)
        }
    }

    private func disturb(_ side: TLSSide) {
        isDisturbed = true
        poller.poll(timeoutNanoseconds: 0)
        _ = side.collect()
        switch choices.below(8) {
        case 0, 1, 2: choices.edit(&side.wire)
        case 3: side.wire += choices.repeated(choices.pick(Self.records))
        case 4: side.wire.insert(contentsOf: choices.repeated(choices.pick(Self.records)), at: 0)
        case 5: side.relay.closeOutput()
        case 6:
            side.relay.close()
            side.hasWireEnded = true
        default: side.close()
        }
    }

    /// Delivers the start of a wire, and its end after the last byte. Returns whether anything has changed.
    private func forward(from side: TLSSide, to other: TLSSide, byteCount: Int) -> Bool {
        let hasChanged = side.collect()
        let count = min(byteCount, side.wire.count)
        other.relay.write(Bytes(side.wire[..<count]))
        other.idleAttemptCount += count / 5
        side.wire.removeFirst(count)
        if side.wire.isEmpty, side.hasWireEnded { other.relay.closeOutput() }
        return hasChanged || count > 0
    }

    /// Lets both sides and both relays do their work once. Returns whether there was any.
    private func round() -> Bool {
        var hasWorked = false
        for (side, other) in zip(sides, sides.reversed()) {
            poller.poll(timeoutNanoseconds: 0)
            while side.takeTurn(readByteCount: 20_000) { hasWorked = true }
            poller.poll(timeoutNanoseconds: 0)
            if forward(from: side, to: other, byteCount: .max) { hasWorked = true }
        }
        return hasWorked
    }

    /// Runs until nothing happens, and checks that no input was missed.
    func settle() {
        // The end of a wire is not counted as work, so its effect needs a second round.
        while round() || round() {}
        for (side, other) in zip(sides, sides.reversed()) {
            assertAlways(side.receivedCount <= other.sentCount, "plaintext has arrived that was not sent")
            guard !isDisturbed else { continue }
            assertAlways(side.receivedCount == other.sentCount, "plaintext has not arrived")
            assertAlways(side.phase == (other.isOutputClosed ? .ended : .open), "a wrong end of the input")
            assertAlways(side.connection.writeFailure == nil && side.connection.unsentByteCount == 0, "output is left")
            assertAlways(other.hasWireEnded == other.isOutputClosed, "a wrong end of the output")
        }
    }

    /// Checks that both sides notice the end of their sockets, and closes everything.
    func finish() {
        settle()
        isDisturbed = true
        for side in sides { side.relay.closeOutput() }
        settle()
        for side in sides {
            assertAlways(side.phase == .ended || side.phase == .failed, "the end of the input was missed")
            side.close()
            side.relay.close()
        }
        poller.close()
    }
}
