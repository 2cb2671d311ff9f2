import NIOCore
import Primitives
import Testing

@testable import HTTP

@Suite struct HTTP2SessionTests {
    @Test func shortFramesTakeTurns() {
        let session = unsafe HTTP2Session(maxHeaderByteCount: 1000, maxStreamCount: 1) { _, _ in (0, false) }
        var input = ByteBuffer(string: "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        // SETTINGS, HEADERS for `GET /`, and DATA with one byte each.
        input.writeBytes([0, 0, 0, 4, 0, 0, 0, 0, 0] + [0, 0, 2, 1, 4, 0, 0, 0, 1, 0x82, 0x84])
        for _ in 0..<6000 { input.writeBytes([0, 0, 1, 0, 0, 0, 0, 0, 1, 7]) }
        var counts: [Int] = []
        var progress = HTTP2Session.Progress.paused
        while progress == .paused {
            progress = session.receive(&input)
            counts.append(exchange(&session.events, with: []).count)
        }
        #expect(progress == .consumed && counts.reduce(0, +) == 6001 && counts.allSatisfy { $0 < 200 })
    }
}
