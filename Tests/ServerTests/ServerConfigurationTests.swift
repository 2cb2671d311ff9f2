import GRPCCore
import HTTP2Filter
import Testing

@testable import Server

@Suite struct ServerConfigurationTests {
    /// The sizes are in MiB.
    @Test(arguments: [(128, 1, 2, 128), (16_384, 1, 2, 2048), (3072, 3, 2, 1024), (16_384, 1, 1500, 3000)])
    func budgetOfAFrontEnd(total: Int, frontEndCount: Int, message: Int, expected: Int) {
        var configuration = ServerConfiguration(dataDirectory: "/data")
        configuration.frontEndCount = frontEndCount
        configuration.grpc.maxRequestByteCount = total << 20
        configuration.grpc.http2.maxMessageByteCount = message << 20
        #expect(configuration.frontEnd.maxRequestByteCount == expected << 20)
    }

    @Test func frontEndsDivideTheWaitingConnections() {
        var configuration = ServerConfiguration(dataDirectory: "/data")
        configuration.frontEndCount = 4
        #expect(configuration.frontEnd.maxWaitingSecureCount == 512)
    }
}
