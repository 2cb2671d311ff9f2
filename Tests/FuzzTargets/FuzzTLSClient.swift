import NIOCore
import NIOEmbedded
import NIOSSL
import Primitives

/// The TLS layer of a client. It accepts any certificate, and discards the responses.
final class FuzzTLSClient {
    /// Contexts for TLS 1.2 and 1.3.
    private static let contexts = [TLSVersion.tlsv12, .tlsv13].map { version in
        var configuration = TLSConfiguration.makeClientConfiguration()
        configuration.certificateVerification = .none
        configuration.trustRoots = .certificates([])
        configuration.maximumTLSVersion = version
        configuration.verifySignatureAlgorithms = [.ecdsaSecp521R1Sha512]
        guard let context = try? NIOSSLContext(configuration: configuration) else { unreachable("a valid context") }
        return context
    }

    private let channel = EmbeddedChannel()

    init(_ choices: Choices) throws {
        let handler = try NIOSSLClientHandler(context: choices.pick(Self.contexts), serverHostname: nil)
        channel.allowRemoteHalfClosure = true
        try channel.pipeline.syncOperations.addHandler(handler)
        try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
    }

    /// Encrypts bytes, at once or after the handshake.
    func send(_ bytes: Bytes) { channel.writeAndFlush(ByteBuffer(bytes: bytes), promise: nil) }

    func sendCloseNotification() { channel.close(mode: .output, promise: nil) }

    func receive(_ records: ByteBuffer) {
        if channel.isActive { _ = try? channel.writeInbound(records) }
        while (try? channel.readInbound(as: ByteBuffer.self)) != nil {}
    }

    /// Returns the records that are ready for the socket.
    func takeRecords() -> Bytes {
        var records: Bytes = []
        while let buffer = try? channel.readOutbound(as: ByteBuffer.self) { records += buffer.readableBytesView }
        return records
    }

    /// Frees the connection without waiting for the server.
    func finish() {
        channel.close(promise: nil)
        channel.embeddedEventLoop.advanceTime(by: .minutes(1))
        _ = try? channel.finish(acceptAlreadyClosed: true)
    }
}
