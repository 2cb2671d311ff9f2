package import Edge
package import EtcdMessages
package import HTTPMessages
package import Primitives

/// A client for etcd's gRPC API, based on the gRPC C core, for tests, benchmarks and tools. It has one connection and
/// is used by one thread.
///
/// ```swift
/// let client = EtcdClient(try ListenAddress(parsing: "127.0.0.1:2379"))
/// var request = PutRequest()
/// request.key = Bytes(text: "key")
/// let response: Result<PutResponse, EtcdError> = client.call("/etcdserverpb.KV/Put", request)
/// client.close()
/// ```
package final class EtcdClient {
    /// The underlying connection, for concurrent calls.
    package let channel: GRPCClientChannel
    /// Timeout of unary calls, in nanoseconds.
    package var timeoutNanoseconds: UInt64 = 10_000_000_000
    /// The connection through the edge; nil if the gRPC core opens the socket.
    private let tunnel: Tunnel?

    /// Connects to an endpoint through the edge, and waits for the connection. The client never reconnects.
    ///
    /// - Parameters:
    ///   - tls: A context with the role `grpcClient`, which a secure endpoint requires.
    ///   - dialNanoseconds: Timeout of the lookup with the TCP handshake, and that of the TLS handshake.
    ///   - keepalive: Nil to send no pings.
    /// - Throws: `DeadlineExceeded` after a timeout, and otherwise `Unavailable` with the reason.
    package init(
        connectingTo endpoint: HTTPEndpoint, tls: TLSContext?, dialNanoseconds: UInt64 = 10_000_000_000,
        keepalive: ClientKeepalive? = nil
    ) throws(EtcdError) {
        var settings = Dialer.Settings(tls: tls)
        settings.connectNanoseconds = dialNanoseconds
        settings.handshakeNanoseconds = dialNanoseconds
        do {
            let tunnel = try Tunnel(to: endpoint, settings)
            self.tunnel = tunnel
            channel = GRPCClientChannel(tunnel, to: endpoint, keepalive: keepalive)
        } catch {
            throw Self.error(for: error)
        }
    }

    /// Creates a client with the core's own socket, for tests and benchmarks. It connects with the first call.
    ///
    /// - Parameter certificates: Encrypt the connection; nil for a connection without TLS.
    package init(_ address: ListenAddress, certificates: Certificates? = nil) {
        channel = GRPCClientChannel(address, certificates: certificates)
        tunnel = nil
    }

    private static func error(for failure: NetworkError) -> EtcdError {
        EtcdError(failure == .timeout ? .deadlineExceeded : .unavailable, "connection error: \(failure)")
    }

    /// Returns the error of a call. The core does not know why a tunnel has failed, for example with a TLS alert.
    private func error(for status: GRPCStatus) -> EtcdError {
        guard status.error.code == .unavailable, let failure = tunnel?.failure, failure != .closed else {
            return status.error
        }
        return Self.error(for: failure)
    }

    /// Ends all calls and frees the connection. Every client must be closed.
    package func close() {
        channel.close()
        tunnel?.close()
    }

    /// Logs in as a user. Later calls send the user's token.
    package func authenticate(user: String, password: String) throws(EtcdError) {
        var request = AuthenticateRequest()
        request.name = Bytes(text: user)
        request.password = Bytes(text: password)
        let result = call("/etcdserverpb.Auth/Authenticate", request, returning: AuthenticateResponse.self)
        // Like etcd's client, continue without a token if the server needs none.
        if case .failure(.authNotEnabled) = result { return }
        channel.metadata = [GRPCMetadataEntry("token", try result.get().token.text)]
    }

    /// Makes a unary call and waits for its response.
    ///
    /// - Returns: The response or an error: the server's error, `DeadlineExceeded` after the timeout, `Unavailable` if
    ///   the server cannot be reached, or `Internal` if the response cannot be decoded.
    package func call<Request: EtcdMessage, Response: EtcdMessage>(
        _ path: String, _ request: Request, returning: Response.Type = Response.self
    ) -> Result<Response, EtcdError> {
        channel.call(path, message: request.encoded(), timeoutNanoseconds: timeoutNanoseconds)
            .mapError(error(for:))
            .flatMap(Self.decode)
    }

    /// Opens a bidirectional stream, such as `/etcdserverpb.Watch/Watch`.
    package func openStream<Request: EtcdMessage, Response: EtcdMessage>(
        _ path: String, sending: Request.Type = Request.self, receiving: Response.Type = Response.self
    ) -> EtcdStream<Request, Response> {
        EtcdStream(channel: channel, call: channel.openStream(path))
    }

    /// Calls a server-streaming method, such as `/etcdserverpb.Maintenance/Snapshot`.
    package func startServerStream<Request: EtcdMessage, Response: EtcdMessage>(
        _ path: String, _ request: Request, receiving: Response.Type = Response.self
    ) -> EtcdStream<Request, Response> {
        EtcdStream(
            channel: channel,
            call: channel.startServerStream(path, message: request.encoded()))
    }

    /// Decodes a response.
    package static func decode<Response: EtcdMessage>(_ message: Bytes) -> Result<Response, EtcdError> {
        do throws(MessageError) {
            return .success(try Response(decoding: message))
        } catch {
            return .failure(EtcdError(.internal, "grpc: failed to unmarshal the received message: \(error)"))
        }
    }
}

/// A stream of typed messages between an `EtcdClient` and a server.
package struct EtcdStream<Request: EtcdMessage, Response: EtcdMessage> {
    /// An event of the stream.
    package enum Event: Equatable {
        case message(Response)
        /// The server ended the stream successfully.
        case finished
        /// The stream failed, or a message could not be decoded.
        case failed(EtcdError)
    }

    package let channel: GRPCClientChannel
    package let call: CallID

    package init(channel: GRPCClientChannel, call: CallID) {
        self.channel = channel
        self.call = call
    }

    /// Sends a message. Ignored if the stream has ended.
    package func send(_ request: Request) {
        channel.send(call, message: request.encoded())
    }

    /// Tells the server that the client sends no more messages.
    package func halfClose() {
        channel.halfClose(call)
    }

    /// Cancels the stream.
    package func cancel() {
        channel.cancel(call)
    }

    /// Waits for the next event. Returns nil after the timeout.
    package func next(timeoutNanoseconds: UInt64 = 10_000_000_000) -> Event? {
        while let event = channel.nextEvent(of: call, timeoutNanoseconds: timeoutNanoseconds) {
            switch event {
            case .sent: continue
            case .message(let message):
                switch EtcdClient.decode(message) as Result<Response, EtcdError> {
                case .success(let response): return .message(response)
                case .failure(let error): return .failed(error)
                }
            case .ended(let status): return status.isSuccess ? .finished : .failed(status.error)
            }
        }
        return nil
    }
}
