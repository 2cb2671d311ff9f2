internal import Glibc
package import Primitives

/// A TCP connection on which a test writes arbitrary bytes and reads HTTP/1.1 messages.
package final class RawConnection {
    /// A received request or response.
    package struct Message: Equatable {
        package var line: String
        package var fields: [String: String]
        package var body: String
    }

    private let descriptor: Int32
    private var isOpen = true
    private var unread = Bytes()

    /// Connects to a port of this machine.
    ///
    /// - Parameter receiveBufferByteCount: Size of the receive buffer, which limits the unread data from the peer.
    package init(port: some BinaryInteger, receiveBufferByteCount: Int32? = nil) {
        descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        if var size = receiveBufferByteCount {
            setsockopt(descriptor, SOL_SOCKET, SO_RCVBUF, &size, socklen_t(MemoryLayout<Int32>.size))
        }
        let result = RawListener.withAddress(port: UInt16(port)) { connect(descriptor, $0, $1) }
        precondition(result == 0, "cannot connect")
        writeAtOnce()
    }

    /// Creates a connection from an open socket, which is closed with the connection.
    init(descriptor: Int32) {
        self.descriptor = descriptor
        writeAtOnce()
    }

    private func writeAtOnce() {
        var on: Int32 = 1
        setsockopt(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, &on, socklen_t(MemoryLayout<Int32>.size))
    }

    deinit { close() }

    package func close() {
        if isOpen { _ = Glibc.close(descriptor) }
        isOpen = false
    }

    // MARK: Writing

    /// Writes all bytes. Returns false if the connection is closed.
    @discardableResult
    package func write(_ bytes: Bytes) -> Bool {
        var rest = bytes[...]
        while !rest.isEmpty {
            let count = rest.withUnsafeBytes { send(descriptor, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL)) }
            guard count > 0 else { return false }
            rest = rest.dropFirst(count)
        }
        return true
    }

    @discardableResult
    package func write(_ text: String) -> Bool { write(Bytes(text: text)) }

    /// Writes a text repeatedly until the peer stops reading, or until about `limit` bytes are written. Returns the
    /// number of written bytes.
    package func writeUntilStuck(_ text: String, limit: Int, patienceMilliseconds: Int32 = 700) -> Int {
        writeUntilStuck(
            Array(String(repeating: text, count: 1000).utf8), limit: limit, patienceMilliseconds: patienceMilliseconds)
    }

    /// The same for a block of bytes.
    package func writeUntilStuck(_ block: Bytes, limit: Int, patienceMilliseconds: Int32 = 700) -> Int {
        var total = 0
        while total < limit {
            var poller = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
            guard poll(&poller, 1, patienceMilliseconds) == 1 else { break }
            let offset = total % block.count
            let count = block.withUnsafeBytes {
                send(
                    descriptor, $0.baseAddress! + offset, block.count - offset,
                    Int32(MSG_NOSIGNAL) | Int32(MSG_DONTWAIT))
            }
            if count > 0 { total += count } else if errno != EAGAIN { break }
        }
        return total
    }

    /// Resets the connection when it is closed.
    package func resetAtEnd() {
        var option = linger(l_onoff: 1, l_linger: 0)
        setsockopt(descriptor, SOL_SOCKET, SO_LINGER, &option, socklen_t(MemoryLayout<linger>.size))
    }

    package func endWriting() { shutdown(descriptor, Int32(SHUT_WR)) }

    // MARK: Reading

    /// Returns the next message, or nil if the connection ends before or the timeout expires.
    package func message(withoutBody: Bool = false, withinMilliseconds milliseconds: Int32 = 10_000) -> Message? {
        while true {
            if let message = takeMessage(withoutBody: withoutBody) { return message }
            guard readMore(milliseconds) == .some(true) else { return nil }
        }
    }

    /// Reads until the data ends with these bytes, and returns all of it. Returns nil if the connection ends before or
    /// the timeout expires.
    package func read(until end: some Collection<UInt8>, withinMilliseconds milliseconds: Int32 = 10_000) -> String? {
        while !unread.suffix(end.count).elementsEqual(end) {
            guard readMore(milliseconds) == .some(true) else { return nil }
        }
        defer { unread = [] }
        return unread.text
    }

    /// Returns the status and the body of the next response.
    package func verdict() -> String {
        guard let response = message() else { return "nothing" }
        return response.line.dropFirst("HTTP/1.1 ".count).prefix(3) + " " + response.body
    }

    /// Returns true if the peer closes the connection without sending anything before.
    package func isClosed(withinMilliseconds milliseconds: Int32 = 10_000) -> Bool {
        unread.isEmpty && readMore(milliseconds) == .some(false)
    }

    /// Returns true if the peer closes the connection, possibly after sending data.
    package func isClosedAtLast(withinMilliseconds milliseconds: Int32 = 10_000) -> Bool {
        while true {
            guard let more = readMore(milliseconds) else { return false }
            if !more { return true }
        }
    }

    /// Returns true if the peer neither sends anything nor closes the connection for a while.
    package func isSilent(forMilliseconds milliseconds: Int32 = 100) -> Bool {
        unread.isEmpty && readMore(milliseconds) == nil
    }

    /// Discards the data that has arrived, after waiting for some. Returns false if there is none.
    package func skipData() -> Bool {
        defer { unread = [] }
        return readMore(10_000) == true
    }

    /// Returns true for new data, false for the end of the connection, and nil after the timeout.
    private func readMore(_ milliseconds: Int32) -> Bool? {
        var poller = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
        guard poll(&poller, 1, milliseconds) == 1 else { return nil }
        var buffer = Bytes(repeating: 0, count: 65_536)
        let count = recv(descriptor, &buffer, buffer.count, 0)
        guard count > 0 else { return false }
        unread += buffer.prefix(count)
        return true
    }

    private func takeMessage(withoutBody: Bool) -> Message? {
        let end = Array("\r\n\r\n".utf8)
        guard let bodyStart = (0..<max(0, unread.count - 3)).first(where: { unread[$0..<$0 + 4].elementsEqual(end) })
        else { return nil }
        let lines = unread[..<bodyStart].split(separator: UInt8(ascii: "\n"))
            .map { String(decoding: $0.filter { $0 != UInt8(ascii: "\r") }, as: UTF8.self) }
        var message = Message(line: lines[0], fields: [:], body: "")
        for line in lines.dropFirst() {
            let sides = line.split(separator: ":", maxSplits: 1).map(String.init)
            message.fields[sides[0].lowercased()] = String(sides[1].dropFirst())
        }
        let length = withoutBody ? 0 : message.fields["content-length"].flatMap { Int($0) } ?? 0
        guard unread.count >= bodyStart + 4 + length else { return nil }
        message.body = String(decoding: unread[(bodyStart + 4)..<(bodyStart + 4 + length)], as: UTF8.self)
        unread.removeFirst(bodyStart + 4 + length)
        return message
    }
}
