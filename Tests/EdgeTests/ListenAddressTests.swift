import Glibc
import Testing

@testable import Edge

@Suite struct ListenAddressTests {
    private static var inUse: NetworkError { .system(call: "bind", errorNumber: EADDRINUSE) }

    @Test func parsing() throws {
        #expect(try ListenAddress(parsing: "127.0.0.1:2379") == ListenAddress(host: "127.0.0.1", port: 2379))
        #expect(try ListenAddress(parsing: "[::1]:1") == ListenAddress(host: "::1", port: 1))
        #expect(try ListenAddress(parsing: ":80") == ListenAddress(host: "", port: 80))
        #expect(ListenAddress(host: "::1", port: 1).description == "[::1]:1")
        for text in ["", "localhost", "::1:80", "a:65536", "a:-1", "a:x", "[::1]"] {
            #expect(throws: NetworkError.malformedAddress(text)) { try ListenAddress(parsing: text) }
        }
    }

    @Test(arguments: ["", "0.0.0.0", "::"])
    func wildcardsAcceptBothFamilies(host: String) throws {
        let port = try TestPort(on: ListenAddress(host: host, port: 0))
        var clients = [("127.0.0.1", "ipv4:127.0.0.1:")]
        // Some containers have no IPv6.
        if let descriptor = try? ListenAddress(host: "::1", port: 0).openListener(sharesPort: false) {
            close(descriptor)
            clients.append(("::1", "ipv6:[::1]:"))
        }
        for (host, prefix) in clients {
            let client = try port.connect(host: host)
            let ownPort = SocketName(of: client.connection.socket.descriptor, isRemote: false).port
            #expect(try port.accept(client).connection.origin.peer == "\(prefix)\(ownPort)")
        }
    }

    @Test func aNameStandsForItsIPv4Address() throws {
        let port = try TestPort(on: ListenAddress(host: "localhost", port: 0))
        try port.accept(port.connect())
    }

    @Test func errorsNameTheAddress() throws {
        let (used, other) = (try TestPort(), try Acceptor(name: "test", settings: .init(), budget: .withRoom(for: 1)))
        defer { withExtendedLifetime(used) { other.close() } }
        let address = ListenAddress(host: "127.0.0.1", port: used.port)
        let error = #expect(throws: NetworkError.self) { try other.listen(on: address, serving: PortServices()) }
        #expect(error == .listen(address, Self.inUse))
        #expect(error?.description.hasPrefix("listen tcp 127.0.0.1:\(used.port): bind: ") == true)
        // The resolver rejects an empty label without a request to a name server.
        let unresolved = #expect(throws: NetworkError.self) {
            try ListenAddress(host: "a..invalid", port: 0).openListener(sharesPort: false)
        }
        #expect(unresolved?.description.hasPrefix("lookup a..invalid: ") == true)
    }

    @Test func aPortCanBeSharedIfBothSetTheOption() throws {
        var settings = AcceptorSettings()
        settings.sharesPorts = true
        let first = try TestPort(settings: settings)
        let address = ListenAddress(host: "127.0.0.1", port: first.port)
        #expect(try TestPort(on: address, settings: settings).port == first.port)
        #expect(throws: Self.inUse) { try address.openListener(sharesPort: false) }
        first.acceptor.close()
    }

    @Test func aUnixSocketReplacesAnOldOneAndIsRemoved() throws {
        let folder = TemporaryFolder()
        defer { withExtendedLifetime(folder) {} }
        let path = folder.path + "/socket"
        let address = ListenAddress.unixSocket(path: path)
        #expect(address.description == path)
        close(try address.openListener(sharesPort: false))
        let port = try TestPort(on: address)
        let client = TestEnd(try dial("unix://" + path, .patient(), on: port.acceptor.poller).get(), on: port.poller)
        let origin = try port.accept(client).connection.origin
        #expect(origin.peer == "unix:" && origin.host == nil && origin.address == "")
        port.acceptor.close()
        #expect(access(path, F_OK) != 0)
    }

    @Test func invalidPathsAreErrors() throws {
        let folder = TemporaryFolder()
        defer { withExtendedLifetime(folder) {} }
        let file = try folder.replace("file", with: "data")
        #expect(throws: Self.inUse) { try ListenAddress.unixSocket(path: file).openListener(sharesPort: false) }
        #expect(access(file, F_OK) == 0)
        for path in ["", String(repeating: "x", count: 108), "/tmp/a\u{0}b"] {
            #expect(throws: NetworkError.malformedAddress(path)) {
                try ListenAddress.unixSocket(path: path).openListener(sharesPort: false)
            }
        }
    }
}
