internal import CGRPC
package import Primitives
internal import Synchronization

/// Statistics of calls. A call that is rejected before it counts as started does not count as ended either.
extension GRPCServer {
    /// Counts a call as started, once its method and its first message are valid or its stream is open.
    @inline(__always)
    func countStart(slot: Int) {
        slots[slot].flags.insert(.isCounted)
        lockedCounts.withLock { $0.started(slots[slot].registration) }
        if settings.measuresHandling { slots[slot].startTime = martlet_monotonic_now() }
    }

    /// Counts a call as ended with a status.
    @inline(__always)
    func countEnd(slot: Int, status: Int32) {
        guard slots[slot].flags.contains(.isCounted) else { return }
        slots[slot].flags.remove(.isCounted)
        let method = slots[slot].registration
        lockedCounts.withLock { $0.ended(method, status: status) }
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
