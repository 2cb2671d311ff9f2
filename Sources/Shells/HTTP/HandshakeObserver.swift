internal import NIOCore
internal import NIOSSL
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
