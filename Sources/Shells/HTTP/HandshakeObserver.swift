internal import NIOCore
internal import NIOSSL
internal import NIOTLS
internal import Synchronization

/// Adds the reason to the error of a handshake that failed because of the other side's certificate.
final class HandshakeObserver: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    /// The result of verifying certificates.
    final class Rejection: Sendable {
        private let text = Mutex<String?>(nil)

        /// Nil if the certificates were not rejected.
        var reason: String? { text.withLock { $0 } }

        /// Completes the verification.
        func complete(_ promise: EventLoopPromise<NIOSSLVerificationResult>, _ reason: String?) {
            text.withLock { $0 = reason }
            promise.succeed(reason == nil ? .certificateVerified : .failed)
        }
    }

    let rejection = Rejection()
    /// The handler in front of TLS.
    let inputLimit = HandshakeInputLimit()
    /// Address of the other side.
    private(set) var address: SocketAddress?
    private let reportRejection: (@Sendable (_ address: String?, _ reason: String) -> Void)?

    /// - Parameter reportRejection: Receives the failed handshakes of a server; nil for a client.
    init(reportRejection: (@Sendable (_ address: String?, _ reason: String) -> Void)?) {
        self.reportRejection = reportRejection
    }

    func channelActive(context: ChannelHandlerContext) {
        address = context.remoteAddress
        context.fireChannelActive()
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case .handshakeCompleted? = event as? TLSUserEvent { inputLimit.lift() }
        context.fireUserInboundEventTriggered(event)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        guard case .handshakeFailed? = error as? NIOSSLError else { return context.fireErrorCaught(error) }
        let error = rejection.reason.map { HTTPClientError.rejectedCertificate($0) } ?? error
        if let reportRejection {
            let host = address?.ipAddress ?? ""
            let port = address?.port.map { ":\($0)" } ?? ""
            reportRejection((host.contains(":") ? "[\(host)]" : host) + port, HTTPClient.describe(error))
        }
        context.fireErrorCaught(error)
    }
}

/// Limits the encrypted input until the handshake is complete. Used only on its event loop.
///
/// SwiftNIO buffers all input while the verification of a certificate waits for a lookup. With TLS 1.3, a valid client already
/// sends its request then, so the socket is not read instead of being closed.
final class HandshakeInputLimit: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = NIOAny

    /// Size in bytes above which no more input is requested. BoringSSL permits 100 KiB of certificates.
    private static let pauseByteCount = 128 << 10
    /// Size in bytes above which the connection is closed. After a FIN, SwiftNIO reads without a request.
    private static let maxByteCount = 256 << 10

    /// Size of the input so far; nil after the handshake.
    private var byteCount: Int? = 0
    /// The context of a read that waits for the handshake.
    private var pausedRead: ChannelHandlerContext?

    /// Handles the end of the handshake.
    func lift() {
        byteCount = nil
        let context = pausedRead
        pausedRead = nil
        context?.read()
    }

    func read(context: ChannelHandlerContext) {
        if byteCount ?? 0 > Self.pauseByteCount { pausedRead = context } else { context.read() }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        byteCount = byteCount.map { $0 + unwrapInboundIn(data).readableBytes }
        if byteCount ?? 0 > Self.maxByteCount { context.close(promise: nil) } else { context.fireChannelRead(data) }
    }

    func handlerRemoved(context: ChannelHandlerContext) { pausedRead = nil }
}
