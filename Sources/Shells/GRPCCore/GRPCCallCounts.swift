internal import CGRPC
package import Primitives
internal import Synchronization

/// Statistics of calls by method, as grpc-ecosystem's Prometheus interceptors count them.
///
/// The numbers are in arrays, by the method's index in the server's list. A call counts as soon as its method and its
/// first message are known to be valid. As in grpc-go, calls of unknown methods and messages that are too long do not
/// count.
package struct GRPCCallCounts: Sendable {
    /// Statistics of one method.
    package struct Method: Sendable {
        /// Path of the HTTP/2 request: `/package.Service/Method`.
        package let path: String
        package let kind: GRPCMethod.Kind
        package fileprivate(set) var startedCount: UInt64 = 0
        package fileprivate(set) var receivedCount: UInt64 = 0
        package fileprivate(set) var sentCount: UInt64 = 0
        /// Time from start to status. Only with `measuresHandling`.
        package fileprivate(set) var handlingTime = Histogram(.standard)
        fileprivate var endedCounts: [UInt64] = Array(repeating: 0, count: GRPCCallCounts.statusNames.count)

        /// Number of ended calls by status, in the order of `statusNames`.
        package var endedCountsByStatus: [UInt64] { endedCounts }
    }

    /// grpc-go's names of the gRPC status codes, in the order of the codes.
    package static let statusNames = [
        "OK", "Canceled", "Unknown", "InvalidArgument", "DeadlineExceeded", "NotFound", "AlreadyExists",
        "PermissionDenied", "ResourceExhausted", "FailedPrecondition", "Aborted", "OutOfRange", "Unimplemented",
        "Internal", "Unavailable", "DataLoss", "Unauthenticated",
    ]

    package private(set) var methods: [Method] = []
    /// Bytes of messages from clients and to clients.
    package private(set) var receivedByteCount: UInt64 = 0
    package private(set) var sentByteCount: UInt64 = 0

    /// Adds the statistics of another server with the same methods.
    package mutating func merge(_ other: GRPCCallCounts) {
        receivedByteCount &+= other.receivedByteCount
        sentByteCount &+= other.sentByteCount
        for (index, method) in other.methods.enumerated() {
            methods[index].startedCount &+= method.startedCount
            methods[index].receivedCount &+= method.receivedCount
            methods[index].sentCount &+= method.sentCount
            methods[index].handlingTime.merge(method.handlingTime)
            methods[index].endedCounts = zip(methods[index].endedCounts, method.endedCounts).map(&+)
        }
    }

    mutating func add(_ method: GRPCMethod) {
        methods.append(Method(path: method.path, kind: method.kind))
    }

    @inline(__always)
    mutating func started(_ method: Int) {
        methods[method].startedCount &+= 1
    }

    @inline(__always)
    mutating func received(_ method: Int, byteCount: Int) {
        methods[method].receivedCount &+= 1
        receivedByteCount &+= UInt64(byteCount)
    }

    @inline(__always)
    mutating func sent(_ method: Int, byteCount: Int) {
        methods[method].sentCount &+= 1
        sentByteCount &+= UInt64(byteCount)
    }

    /// - Parameter status: gRPC status code. Unassigned codes count as unknown.
    @inline(__always)
    mutating func ended(_ method: Int, status: Int32) {
        let isKnown = status >= 0 && Int(status) < Self.statusNames.count
        methods[method].endedCounts[isKnown ? Int(status) : Int(StatusCode.unknown.rawValue)] &+= 1
    }

    mutating func took(_ method: Int, nanoseconds: UInt64) {
        methods[method].handlingTime.observe(nanoseconds: nanoseconds)
    }
}

/// Statistics of calls. A call that is rejected before it counts as started does not count as ended either.
extension GRPCServer {
    /// Counts a call as started, once its method and its first message are valid or its stream is open.
    ///
    /// - Parameter requestByteCount: Length of the call's only request; nil for a stream of requests.
    @inline(__always)
    func countStart(slot: Int, requestByteCount: Int? = nil) {
        slots[slot].flags.insert(.isCounted)
        let method = slots[slot].registration
        lockedCounts.withLock { counts in
            counts.started(method)
            if let requestByteCount { counts.received(method, byteCount: requestByteCount) }
        }
        if settings.measuresHandling { slots[slot].startTime = martlet_monotonic_now() }
    }

    /// Counts a call as ended with a status.
    ///
    /// - Parameter responseByteCount: Length of the response to a unary call; nil if there is none.
    @inline(__always)
    func countEnd(slot: Int, status: Int32, responseByteCount: Int? = nil) {
        guard slots[slot].flags.remove(.isCounted) != nil else { return }
        let method = slots[slot].registration
        lockedCounts.withLock { counts in
            if let responseByteCount { counts.sent(method, byteCount: responseByteCount) }
            counts.ended(method, status: status)
        }
        if settings.measuresHandling {
            lockedCounts.withLock { $0.took(method, nanoseconds: martlet_monotonic_now() &- slots[slot].startTime) }
        }
    }
}

/// Calls of other transports count like gRPC calls of the same method.
extension GRPCServer: CallCounter {
    package func countStart(of method: MethodIndex) { lockedCounts.withLock { $0.started(method.rawValue) } }

    package func countReceived(_ method: MethodIndex, byteCount: Int) {
        lockedCounts.withLock { $0.received(method.rawValue, byteCount: byteCount) }
    }

    package func countSent(_ method: MethodIndex, byteCount: Int) {
        lockedCounts.withLock { $0.sent(method.rawValue, byteCount: byteCount) }
    }

    package func countEnd(of method: MethodIndex, _ status: StatusCode, start: UInt64) {
        lockedCounts.withLock { $0.ended(method.rawValue, status: status.rawValue) }
        if settings.measuresHandling {
            lockedCounts.withLock { $0.took(method.rawValue, nanoseconds: martlet_monotonic_now() &- start) }
        }
    }
}
