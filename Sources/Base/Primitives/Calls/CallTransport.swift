/// Receives calls from clients and sends the responses: a gRPC server, or a simulated network.
///
/// A transport must guarantee the following:
///
/// * It calls its `CallHandler` on one thread, and never from within a function of this protocol.
/// * It reuses the slots of ended calls (`CallID.index`) with a new generation. There are at most 2^28 slots.
/// * Functions ignore the ID of a call that has ended, so that a response may cross with the client's cancellation.
/// * A unary call ends with the first `respond` or `fail`, a stream with the first `finish` or `fail`. Messages and the
///   status of a stream arrive in the order in which they were sent.
/// * For calls that end in any other way, it calls `CallHandler.callEnded`.
package protocol CallTransport: AnyObject {
    // MARK: Responses

    /// Responds to a unary call. The message consists of a short prefix, which is copied, and a body.
    func respond(to call: CallID, prefix: RawSpan, body: Bytes)

    /// Responds to a unary call with a large body. By default, the body is copied.
    func respond(to call: CallID, prefix: RawSpan, body: LargeBody)

    /// Ends any call with an error. The client receives the text unchanged.
    func fail(_ call: CallID, _ error: EtcdError)

    /// Drops the unsent messages of a call that the handler has ended, and releases their bodies without waiting for
    /// the client. Has no effect if they have been sent.
    func discard(_ call: CallID)

    // MARK: Streams

    /// Returns whether `send` may be called: the call is in progress, and none of its messages is in flight.
    func canSend(_ call: CallID) -> Bool

    /// Sends a message on a stream, in two parts as in `respond`. The next one may follow after
    /// `CallHandler.sendCompleted`.
    func send(_ call: CallID, prefix: RawSpan, body: Bytes)

    /// Sends a large message on a stream. By default, the body is copied.
    func send(_ call: CallID, prefix: RawSpan, body: LargeBody)

    /// Ends a stream successfully, after the message in flight.
    func finish(_ call: CallID)

    /// Pauses the messages of a bidirectional stream to slow down its client. One more message may be delivered, unless
    /// the handler calls this function while it handles a message of the stream.
    func pauseReads(_ call: CallID)

    /// Resumes the messages of a bidirectional stream. Has no effect if they are not paused.
    func resumeReads(_ call: CallID)

    // MARK: Calls in progress

    /// The calls in progress, in the order of their slots.
    var openCalls: [CallID] { get }

    /// Returns the method of a call; nil if the call has ended or belongs to the transport itself.
    ///
    /// The method is still available during `CallHandler.callEnded`.
    func method(of call: CallID) -> MethodIndex?

    /// Returns the client's address in the format of the gRPC core, such as `ipv4:127.0.0.1:49152`; nil if the call has
    /// ended.
    func peer(_ call: CallID) -> String?

    /// Calls `body` once, with the first value of a request header, or with nil if there is none or the call has ended.
    ///
    /// The key must be in `CallMetadata.keys`. The value is in the transport's memory and valid only until `body`
    /// returns.
    func withMetadata(_ call: CallID, _ key: StaticString, _ body: (RawSpan?) -> Void)

    // MARK: Time

    /// Approximate arrival time of the call that is being delivered, in nanoseconds on the clock of `clockNanoseconds`.
    /// Costs no reading of the clock.
    var arrivalNanoseconds: UInt64 { get }

    /// Current time in nanoseconds on a clock that never goes backwards.
    var clockNanoseconds: UInt64 { get }
}

extension CallTransport {
    package func respond(to call: CallID, prefix: RawSpan, body: LargeBody) {
        respond(to: call, prefix: prefix, body: body.joined())
    }

    package func send(_ call: CallID, prefix: RawSpan, body: LargeBody) {
        send(call, prefix: prefix, body: body.joined())
    }

    /// Returns a copy of the first value of a request header; nil if there is none or the call has ended.
    package func metadata(_ call: CallID, _ key: StaticString) -> Bytes? {
        var copy: Bytes?
        withMetadata(call, key) { value in
            if let value { copy = Bytes(copying: value) }
        }
        return copy
    }

    /// Returns whether the first value of a request header equals `expected`.
    package func hasMetadata(_ call: CallID, _ key: StaticString, value expected: StaticString) -> Bool {
        var isEqual = false
        withMetadata(call, key) { value in
            guard let value else { return }
            isEqual = unsafe value.withUnsafeBytes { bytes in
                expected.withUTF8Buffer { unsafe bytes.elementsEqual($0) }
            }
        }
        return isEqual
    }
}
