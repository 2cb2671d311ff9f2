import HTTP2Filter
import Primitives
import Testing

@testable import Edge

@Suite struct ConnectionProtocolTests {
    @Test func thePrefaceMustBeComplete() {
        for count in 0..<HTTP2.preface.count {
            #expect(ConnectionProtocol(prefix: Bytes(HTTP2.preface.prefix(count))) == nil)
        }
        #expect(ConnectionProtocol(prefix: HTTP2.preface) == .http2)
        #expect(ConnectionProtocol(prefix: HTTP2.preface + [0, 0]) == .http2)
    }

    @Test(
        arguments: [
            ("GET", nil), ("GET ", .http1), ("PRIX / ", .http1), ("PRI * HTTP/1.1", .http1), ("get ", .unknown),
            (" ", .unknown), ("GET\r", .unknown), ("ABCDEFGHIJKLMNOP", nil), ("ABCDEFGHIJKLMNOPQ", .unknown),
        ] as [(String, ConnectionProtocol?)])
    func aMethodSelectsHTTP1(prefix: String, expected: ConnectionProtocol?) {
        #expect(ConnectionProtocol(prefix: Bytes(text: prefix)) == expected)
    }
}
