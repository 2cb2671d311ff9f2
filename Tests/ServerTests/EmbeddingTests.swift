import Edge
import EtcdMessages
import Foundation
import GRPCCore
import Logging
import Primitives
import Server
import Testing

/// Members that run in the test process.
@Suite struct EmbeddingTests {
    private let directory = FileManager.default.temporaryDirectory.path + "/martlet-\(UUID().uuidString)"

    private func configuration(_ name: String) throws -> ServerConfiguration {
        var configuration = ServerConfiguration(dataDirectory: "\(directory)/\(name)")
        configuration.name = name
        configuration.clientListenURLs = [try ServerURL("http://127.0.0.1:0")]
        configuration.peerListenURLs = [try ServerURL("http://127.0.0.1:0")]
        configuration.logger = Logger(label: name) { _ in SwiftLogNoOpLogHandler() }
        return configuration
    }

    private func withClient<Result>(of server: Server, _ body: (EtcdClient) throws -> Result) throws -> Result {
        let url = try #require(server.clientURLs.first)
        let client = EtcdClient(try ListenAddress(parsing: String(url.text.dropFirst("http://".count))))
        defer { client.close() }
        return try body(client)
    }

    private func put(_ value: String, _ server: Server) throws {
        var request = PutRequest()
        request.key = Bytes(text: "key")
        request.value = Bytes(text: value)
        let _: PutResponse = try withClient(of: server) { try $0.call("/etcdserverpb.KV/Put", request).get() }
    }

    private func value(_ server: Server) throws -> String? {
        var request = RangeRequest()
        request.key = Bytes(text: "key")
        let response: RangeResponse = try withClient(of: server) {
            try $0.call("/etcdserverpb.KV/Range", request).get()
        }
        return response.kvs.first?.value.text
    }

    @Test func twoMembersServeClientsAndKeepTheirData() async throws {
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let (first, second) = (Server(try configuration("a")), Server(try configuration("b")))
        try await first.start()
        try await second.start()
        try put("1", first)
        try put("2", second)
        #expect(try value(first) == "1" && value(second) == "2")

        first.shutdown()
        try await first.waitUntilStopped()
        #expect(throws: EtcdError.self) { try value(first) }
        #expect(try value(second) == "2")

        let restarted = Server(try configuration("a"))
        try await restarted.start()
        #expect(try value(restarted) == "1")
        for server in [restarted, second] {
            server.shutdown()
            try await server.waitUntilStopped()
        }
    }

    @Test func membersOfOneClusterShareTheirKeys() async throws {
        defer { try? FileManager.default.removeItem(atPath: directory) }
        // The list of members requires known ports. On a random loopback address, no other process uses them.
        let host = "127.\(Int.random(in: 1...254)).\(Int.random(in: 1...254)).1"
        let servers = try [("a", 2380), ("b", 2381)].map { name, port in
            var configuration = try configuration(name)
            configuration.peerListenURLs = [try ServerURL("http://\(host):\(port)")]
            configuration.bootstrap.source = .members("a=http://\(host):2380,b=http://\(host):2381")
            return Server(configuration)
        }
        async let start: Void = servers[0].start()
        try await servers[1].start()
        try await start
        try put("shared", servers[0])
        #expect(try value(servers[1]) == "shared")
        // One after the other, because a leader waits for its successor.
        for server in servers {
            server.shutdown()
            try await server.waitUntilStopped()
        }
    }

    @Test func startErrorsAreThrown() async throws {
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let running = Server(try configuration("a"))
        try await running.start()
        await #expect(throws: ServerError.startFailed("a server can be started only once")) {
            try await running.start()
        }
        var configuration = try configuration("b")
        configuration.clientListenURLs = running.clientURLs
        let conflicting = Server(configuration)
        let error = await #expect(throws: ServerError.self) { try await conflicting.start() }
        #expect(error?.description.hasSuffix("bind: address already in use") == true)
        await #expect(throws: ServerError.self) { try await conflicting.waitUntilStopped() }
        running.shutdown()
        try await running.waitUntilStopped()
    }

    @Test func cancellingTheStartShutsTheMemberDown() async throws {
        defer { try? FileManager.default.removeItem(atPath: directory) }
        var configuration = try configuration("a")
        configuration.advertisedPeerURLs = [try ServerURL("http://127.0.0.1:1")]
        // The other member does not exist, so the cluster never has a quorum.
        configuration.bootstrap.source = .members("a=http://127.0.0.1:1,b=http://127.0.0.1:2")
        let server = Server(configuration)
        let start = Task { try await server.start() }
        try await Task.sleep(for: .milliseconds(200))
        start.cancel()
        await #expect(throws: ServerError.shutDown) { try await start.value }
        try await server.waitUntilStopped()
    }
}
