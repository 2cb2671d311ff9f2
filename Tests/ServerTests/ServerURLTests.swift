import Edge
import Testing

@testable import Server

@Suite struct ServerURLTests {
    @Test(arguments: [
        ("http://127.0.0.1:65536", "listen tcp: address 65536: invalid port"),
        ("unix://", "unix:// is not a valid socket: its path is empty or too long"),
    ])
    func unusableListenAddresses(url: String, text: String) throws {
        #expect(throws: ConfigurationError(text)) { try ServerURL(url).listenAddress() }
    }

    @Test func listenErrorsContainTheAddressAndTheReason() {
        let address = ListenAddress(host: "127.0.0.1", port: 2379)
        let error = NetworkError.listen(address, .system(call: "bind", errorNumber: 98))
        #expect(error.description == "listen tcp 127.0.0.1:2379: bind: address already in use")
        let unknown = NetworkError.listen(
            ListenAddress(host: "::1", port: 1), .failedLookup("lookup nest: no such host"))
        #expect(unknown.description == "listen tcp [::1]:1: lookup nest: no such host")
    }
}
