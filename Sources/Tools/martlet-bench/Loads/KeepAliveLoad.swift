internal import Environment
internal import EtcdMessages
internal import GRPCCore
internal import Platform
internal import Primitives

/// Generates keep-alive load on the thread that calls `run`. Each client has a lease and keeps it alive on its own
/// stream.
struct KeepAliveLoad {
    private let channel: GRPCClientChannel
    private let plan: LoadPlan
    private let clock = RealClock()
    private let began: UInt64
    private let progress: LoadProgress
    private var startedCount: UInt64 = 0
    private var tally = LoadTally()
    /// Start of the pending request of each stream, in nanoseconds since the start of the run.
    private var pending: [CallID: UInt64] = [:]
    /// The encoded request of each stream.
    private var requests: [CallID: Bytes] = [:]

    init(channel: GRPCClientChannel, plan: LoadPlan, began: UInt64, progress: LoadProgress) {
        self.channel = channel
        self.plan = plan
        self.began = began
        self.progress = progress
    }

    mutating func run() -> LoadTally {
        for _ in 0..<plan.clientCount { openStream() }
        for stream in requests.keys { sendRequest(stream) }
        while !pending.isEmpty {
            var events: [(CallID, GRPCClientEvent)] = []
            channel.poll(timeoutNanoseconds: 100_000_000) { events.append(($0, $1)) }
            for (stream, event) in events { take(event, of: stream) }
            // If no more responses arrive, the pending requests fail after the call timeout.
            if events.isEmpty, let oldest = pending.values.min(), elapsed() - oldest > plan.timeoutNanoseconds {
                failPendingRequests()
            }
        }
        for stream in requests.keys { channel.cancel(stream) }
        return tally
    }

    private func elapsed() -> UInt64 { clock.monotonicNanoseconds() - began }

    private mutating func openStream() {
        var grant = LeaseGrantRequest()
        grant.ttl = 600
        let result = channel.call(
            EtcdPath.leaseGrant, message: grant.encoded(), timeoutNanoseconds: plan.timeoutNanoseconds)
        guard case .success(let message) = result, let response = try? LeaseGrantResponse(decoding: message) else {
            tally.record(kind: "lease grant", nanoseconds: 0, atNanoseconds: elapsed(), error: "\(result)")
            return
        }
        var request = LeaseKeepAliveRequest()
        request.id = response.id
        requests[channel.openStream(EtcdPath.leaseKeepAlive)] = request.encoded()
    }

    private mutating func sendRequest(_ stream: CallID) {
        let now = elapsed()
        if let callCount = plan.callCount, startedCount >= callCount { return }
        if let duration = plan.durationNanoseconds, now >= duration { return }
        guard let request = requests[stream] else { return }
        startedCount += 1
        pending[stream] = now
        channel.send(stream, message: request)
    }

    private mutating func take(_ event: GRPCClientEvent, of stream: CallID) {
        let now = elapsed()
        switch event {
        case .sent: break
        case .message:
            guard let start = pending.removeValue(forKey: stream) else { return }
            tally.record(kind: "keep alive", nanoseconds: now - start, atNanoseconds: now)
            progress.add()
            sendRequest(stream)
        case .ended(let status):
            requests[stream] = nil
            if pending.removeValue(forKey: stream) != nil {
                tally.record(kind: "keep alive", nanoseconds: 0, atNanoseconds: now, error: "\(status.error)")
            }
        }
    }

    private mutating func failPendingRequests() {
        for _ in pending {
            tally.record(kind: "keep alive", nanoseconds: 0, atNanoseconds: elapsed(), error: "no response")
        }
        pending = [:]
    }
}

extension LoadRun {
    /// Runs one client per lease. Each client sends a keep-alive request as soon as it has the previous response.
    package func runKeepAlive() -> Outcome {
        run { _, channel, share, began in
            var load = KeepAliveLoad(channel: channel, plan: share, began: began, progress: progress)
            return load.run()
        }
    }
}
