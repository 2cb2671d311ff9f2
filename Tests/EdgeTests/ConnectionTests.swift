import COpenSSL
import CPlatform
import Glibc
import Primitives
import Testing
import X509

@testable import Edge

@Suite struct ConnectionTests {
    enum Security: CaseIterable {
        case plain, tls12, tls13
    }

    /// Returns both ends of a TCP connection with small buffers. The server has received `TestPort.request`.
    private func connect(_ security: Security) throws -> (client: TestEnd, server: TestEnd) {
        let tls = security == .plain ? nil : try TestTLS(.client) { $0.protocols.acceptsTLS13 = security == .tls13 }
        let port = try TestPort(tls: TestTLS(.server))
        let client = try port.connect(tls)
        let server = try port.accept(client)
        SocketOptions.set(server.connection.socket.descriptor, SOL_SOCKET, SO_SNDBUF, 128 << 10)
        return (client, server)
    }

    /// Returns bytes whose period is not a divisor of any buffer's size.
    private func pattern(count: Int) -> Bytes {
        var bytes = Bytes(0..<251)
        while bytes.count < count { bytes += bytes }
        bytes.removeLast(bytes.count - count)
        return bytes
    }

    @Test(arguments: Security.allCases)
    func aSlowReaderReceivesEverythingBeforeTheEnd(security: Security) throws {
        let (client, server) = try connect(security)
        let bytes = pattern(count: 8 << 20)
        client.isReading = false
        server.connection.write(Bytes(bytes[..<(7 << 20)]))
        server.connection.write(Bytes(bytes[(7 << 20)...]))
        #expect(server.connection.unsentByteCount > 0)
        server.connection.closeOutput()
        server.write("dropped")
        (client.readByteCount, client.isReading) = (5000, true)
        try client.waitForEnd()
        try client.expect(bytes)
        #expect(client.failure == nil && server.connection.unsentByteCount == 0)
        try client.poller.run { client.connection.hasHungUp }
    }

    @Test func theBufferShrinksWithTheUnsentOutput() throws {
        let (client, server) = try connect(.plain)
        server.connection.write(pattern(count: 32 << 20))
        try client.poller.run { server.connection.unsentByteCount < 14 << 20 }
        #expect(server.connection.socket.unsent.capacity < 17 << 20 && server.connection.unsentByteCount > 0)
    }

    /// There are more parts than one system call takes. Some are empty, and some are longer than a record.
    @Test(arguments: Security.allCases)
    func manyPartsArriveInOrder(security: Security) throws {
        let (client, server) = try connect(security)
        let counts = (0..<3000).map { $0 % 100 == 99 ? 40_000 : $0 % 7 }
        let bytes = pattern(count: counts.reduce(0, +))
        bytes.withUnsafeBytes { whole in
            var end = 0
            server.connection.write([UnsafeRawBufferPointer]())
            server.connection.write(
                counts.map { count in
                    end += count
                    return UnsafeRawBufferPointer(rebasing: whole[(end - count)..<end])
                })
        }
        try withExtendedLifetime(server) { try client.expect(bytes) }
    }

    @Test(arguments: Security.allCases)
    func smallReadsFindAllInput(security: Security) throws {
        let (client, server) = try connect(security)
        client.readByteCount = 1
        for text in ["one", "two", "three"] { server.write(text) }
        try client.expect("onetwothree")
        #expect(!client.hasEnded && !client.connection.mayHaveInput && !server.connection.mayHaveInput)
    }

    @Test(arguments: Security.allCases)
    func aResponseFollowsAHalfClose(security: Security) throws {
        let (client, server) = try connect(security)
        client.connection.closeOutput()
        try server.waitForEnd()
        server.write("response")
        server.connection.close()
        try client.waitForEnd()
        #expect(client.received.text == "response" && client.failure == nil && server.failure == nil)
    }

    @Test(arguments: Security.allCases)
    func inputPrecedesTheEndAfterAHangUp(security: Security) throws {
        let (client, server) = try connect(security)
        client.isReading = false
        server.write("last")
        server.connection.close()
        try client.poller.run { client.connection.hasHungUp }
        // No further event follows.
        client.isReading = true
        #expect(client.received.text == "last" && client.hasEnded && client.failure == nil)
    }

    @Test(arguments: Security.allCases)
    func readingAheadFindsTheEndWithoutTakingInput(security: Security) throws {
        let (client, server) = try connect(security)
        client.isReading = false
        server.write("last")
        server.connection.close()
        try client.poller.run { client.connection.hasHungUp }
        guard case .bytes = client.connection.readAhead() else { throw NetworkError.closed }
        #expect(client.connection.hasReadAhead)
        client.isReading = true
        #expect(client.received.text == "last" && !client.connection.hasReadAhead)
        guard case .end = client.connection.readAhead() else { throw NetworkError.timeout }
    }

    @Test(arguments: [Security.tls12, .tls13])
    func closeNotifyEndsTheInputOfAnOpenSocket(security: Security) throws {
        let (client, server) = try connect(security)
        server.write("last")
        server.connection.tls?.notifyOfClose()
        server.connection.flush()
        try client.waitForEnd()
        #expect(client.received.text == "last" && client.failure == nil)
        #expect(!client.connection.hasHungUp && !server.hasEnded)
    }

    @Test(arguments: [Security.tls12, .tls13])
    func aResponseFollowsAnEndWithoutCloseNotify(security: Security) throws {
        let (client, server) = try connect(security)
        shutdown(client.connection.socket.descriptor, Int32(SHUT_WR))
        try server.waitForEnd()
        server.write("response")
        try client.expect("response")
        #expect(server.failure == nil)
    }

    @Test(arguments: [16, 17]) func keyUpdatesAreLimited(count: Int) throws {
        let (client, server) = try connect(.tls13)
        let ssl = try #require(client.connection.tls?.ssl)
        // The socket sends all records together.
        for _ in 0..<count {
            #expect(SSL_key_update(ssl, SSL_KEY_UPDATE_NOT_REQUESTED) == 1 && SSL_do_handshake(ssl) == 1)
        }
        client.write("!")
        try server.poller.run { server.received.count > TestPort.request.utf8.count || server.hasEnded }
        #expect(server.failure == (count > 16 ? .tls("tls: too many unexpected messages") : nil))
    }

    @Test func keyUpdatesBetweenDataAreNotLimited() throws {
        let (client, server) = try connect(.tls13)
        let ssl = try #require(client.connection.tls?.ssl)
        let bytes = pattern(count: 100)
        for byte in bytes {
            #expect(SSL_key_update(ssl, SSL_KEY_UPDATE_NOT_REQUESTED) == 1 && SSL_write(ssl, [byte], 1) == 1)
        }
        client.connection.flush()
        try server.expect(Bytes(text: TestPort.request) + bytes)
    }

    /// OpenSSL allocates the announced length of a ClientHello, and keeps a copy after it has rejected it.
    @Test(arguments: [false, true]) func aRenegotiationEndsTheConnection(isComplete: Bool) throws {
        let (client, server) = try connect(.tls12)
        let ssl = try #require(client.connection.tls?.ssl)
        server.isReading = false
        client.write("data")
        // A long ticket makes the message longer than a record.
        var ticket = Bytes(repeating: 1, count: 1000)
        SSL_clear_options(ssl, .max)
        #expect(SSL_ctrl(ssl, SSL_CTRL_SET_MAX_SEND_FRAGMENT, 512, nil) == 1)
        #expect(SSL_set_session_ticket_ext(ssl, &ticket, Int32(ticket.count)) == 1)
        #expect(SSL_renegotiate(ssl) == 1 && SSL_do_handshake(ssl) == -1)
        client.connection.flush()
        var records = Bytes(repeating: 0, count: 4096)
        let count = recv(server.connection.socket.descriptor, &records, records.count, 0)
        let end = (0..<2).reduce(0) { start, _ in start + 5 + Int(records[start + 3]) << 8 + Int(records[start + 4]) }
        try #require(end < count)
        // An incomplete message ends after the data and its own first record.
        let sentCount = isComplete ? count : end
        #expect(send(client.connection.socket.descriptor, records, sentCount, 0) == sentCount)
        server.isReading = true
        try server.waitForEnd()
        #expect(server.failure == .tls("tls: unexpected message after the handshake"))
        #expect(server.received == Bytes(text: TestPort.request))
    }

    @Test func shortRecordsTakeSeveralReads() throws {
        let (client, server) = try connect(.tls13)
        let ssl = try #require(client.connection.tls?.ssl)
        server.isReading = false
        SocketOptions.set(server.connection.socket.descriptor, SOL_SOCKET, SO_RCVBUF, 1 << 20)
        let bytes = pattern(count: 20_000)
        for byte in bytes { #expect(SSL_write(ssl, [byte], 1) == 1) }
        var counts: [Int] = []
        try server.poller.run {
            while server.connection.mayHaveInput,
                case .bytes(let count) = server.connection.read(into: server.poller.readBuffer)
            {
                counts.append(count)
            }
            client.connection.flush()
            return counts.reduce(0, +) == bytes.count
        }
        // Each record has 23 bytes.
        #expect(counts.allSatisfy { $0 < 4000 }, "\(counts)")
    }

    /// OpenSSL skips any number of empty records after a ClientHello that announces early data.
    @Test func ignoredRecordsTakeSeveralSteps() throws {
        let (client, server) = try #require(Connection.pair())
        let (clientTLS, serverTLS) = (try TestTLS(.client), try TestTLS(.server))
        client.tls = TLSSession(clientTLS.context, socket: client.socket, party: .server(host: nil))
        server.tls = TLSSession(serverTLS.context, socket: server.socket, party: .client(address: nil))
        _ = client.tls?.continueHandshake()
        var hello = Bytes(repeating: 0, count: 4096)
        hello.removeLast(hello.count - recv(server.socket.descriptor, &hello, hello.count, 0))
        let suitesOffset = 44 + Int(hello[43])
        // Extends the record, the message and its extensions.
        for offset in [3, 7, suitesOffset + 2 + Int(hello[suitesOffset + 1]) + 2] {
            let length = Int(hello[offset]) << 8 + Int(hello[offset + 1]) + 4
            (hello[offset], hello[offset + 1]) = (UInt8(length >> 8), UInt8(length & 255))
        }
        let input = hello + [0, 42, 0, 0] + repeatElement([23, 3, 3, 0, 0], count: 24_000).joined()
        input.withUnsafeBytes { client.socket.write($0) }
        try #require(client.unsentByteCount == 0)
        for hasInput in [true, false] {
            guard case .inProgress? = server.tls?.continueHandshake() else {
                return _ = Issue.record("the handshake ended")
            }
            #expect(server.mayHaveInput == hasInput)
        }
    }

    /// OpenSSL needs 200 bytes for each empty name of an authority or of a responder.
    @Test func theListsOfAClientHelloAreFreedAfterTheHandshake() throws {
        let (clientTLS, serverTLS) = (try TestTLS(.client), try TestTLS(.server))
        func keptByteCount(nameCount: Int) throws -> Int {
            let (client, server) = try #require(Connection.pair())
            let session = TLSSession(clientTLS.context, socket: client.socket, party: .server(host: nil))
            client.tls = session
            let (authorities, responders) = (OPENSSL_sk_new_null(), OPENSSL_sk_new_null())
            for _ in 0..<nameCount {
                OPENSSL_sk_push(authorities, UnsafeRawPointer(X509_NAME_new()))
                Bytes([0xa1, 2, 0x30, 0]).withUnsafeBufferPointer { encoded in
                    var start = encoded.baseAddress
                    OPENSSL_sk_push(responders, UnsafeRawPointer(d2i_OCSP_RESPID(nil, &start, encoded.count)))
                }
            }
            SSL_set0_CA_list(session.ssl, authorities)
            SSL_ctrl(session.ssl, SSL_CTRL_SET_TLSEXT_STATUS_REQ_TYPE, Int(TLSEXT_STATUSTYPE_ocsp), nil)
            SSL_ctrl(session.ssl, SSL_CTRL_SET_TLSEXT_STATUS_REQ_IDS, 0, UnsafeMutableRawPointer(responders))
            var (isComplete, readable) = (false, martlet_readiness())
            readable.has_input = true
            for _ in 0..<2 {
                for end in [client, server] { end.socket.update(readable) }
                _ = try client.continueHandshake(clientTLS.context, asServer: false)
                isComplete = try server.continueHandshake(serverTLS.context, asServer: true)
            }
            try #require(isComplete)
            return try #require(server.tls).addedByteCount
        }
        // The first handshake also fills caches.
        let byteCounts = try [0, 0, 300].map(keptByteCount)
        #expect(byteCounts[1] > 0 && byteCounts[2] < byteCounts[1] + 1000)
    }

    @Test(arguments: [Security.tls12, .tls13])
    func aForgedRecordFailsBothSides(security: Security) throws {
        let (client, server) = try connect(security)
        let record = [23, 3, 3, 0, 40] + Bytes(repeating: 7, count: 40)
        record.withUnsafeBytes { client.connection.socket.write([$0]) }
        try server.waitForEnd()
        try client.waitForEnd()
        #expect(server.failure != nil && server.connection.writeFailure == server.failure)
        #expect(client.failure == .tls("remote error: tls: bad record mac"))
    }

    @Test(arguments: Security.allCases)
    func aResetFailsWritesAndDropsTheirBytes(security: Security) throws {
        let (client, server) = try connect(security)
        client.isReading = false
        server.connection.write(pattern(count: 8 << 20))
        client.connection.close()
        try server.poller.run { server.connection.writeFailure != nil }
        server.write("dropped")
        #expect(server.connection.unsentByteCount == 0)
        try server.waitForEnd()
    }

    @Test(arguments: Security.allCases)
    func aClosedConnectionIsInert(security: Security) throws {
        let (client, server) = try connect(security)
        let connection = server.connection
        for _ in 0..<2 { connection.close() }
        server.write("dropped")
        connection.flush()
        connection.closeOutput()
        #expect(connection.isClosed && !connection.mayHaveInput && connection.writeFailure == nil)
        if case .end = connection.read(into: server.poller.readBuffer) {} else { Issue.record("a read has a result") }
        try client.waitForEnd()
        #expect(client.received.isEmpty)
    }

    @Test func aReleasedConnectionIsClosed() throws {
        let end = TestEnd(try #require(Connection.pair()).0, on: try Poller())
        try end.waitForEnd()
    }

    @Test(arguments: [false, true])
    func blockedOutputContinuesWithoutAnEventAtTheStart(isBlockedAtStart: Bool) throws {
        let (poller, bytes) = (try Poller(), pattern(count: 4 << 20))
        let (near, far) = try #require(Connection.pair())
        defer { near.close() }
        if isBlockedAtStart { near.write(bytes) }
        var eventCount = 0
        let isAttached = near.attach(to: poller, reportsStart: false) {
            eventCount += 1
            near.flush()
        }
        poller.poll(timeoutNanoseconds: 0)
        #expect(isAttached && eventCount == 0)
        if !isBlockedAtStart { near.write(bytes) }
        try TestEnd(far, on: poller).expect(bytes)
    }
}
