package import EtcdMessages
package import Primitives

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
