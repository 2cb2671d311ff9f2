internal import Environment
internal import EtcdMessages
internal import GRPCCore
internal import Platform
internal import Primitives

/// Generates the load of one connection, on the thread that calls `run`.
struct ConnectionLoad<Script: LoadScript> {
    private struct Pending {
        var client: Int
        var kind: String
        /// Scheduled start, in nanoseconds since the start of the run.
        var startNanoseconds: UInt64
        var message: Bytes = []
    }

    private let channel: GRPCClientChannel
    private let plan: LoadPlan
    private let clock = RealClock()
    private let began: UInt64
    private let progress: LoadProgress
    private var script: Script
    private var idleClients: [Int]
    private var pending: [CallID: Pending] = [:]
    private var startedCount: UInt64 = 0
    private var tally = LoadTally()

    /// - Parameters:
    ///   - plan: The share of this connection.
    ///   - began: Start of the run, from the monotonic clock.
    init(channel: GRPCClientChannel, plan: LoadPlan, script: Script, began: UInt64, progress: LoadProgress) {
        self.channel = channel
        self.plan = plan
        self.script = script
        self.began = began
        self.progress = progress
        idleClients = Array((0..<plan.clientCount).reversed())
    }

    /// Makes all calls and waits for their responses.
    mutating func run() -> LoadTally {
        while true {
            let now = elapsed()
            startCalls(now)
            if pending.isEmpty, isOver(now) { return tally }
            var finished: [(CallID, GRPCStatus)] = []
            channel.poll(timeoutNanoseconds: nanosecondsToNextCall(now)) { call, event in
                switch event {
                case .message(let message): pending[call]?.message = message
                case .ended(let status): finished.append((call, status))
                case .sent: break
                }
            }
            for (call, status) in finished { finish(call, status) }
        }
    }

    private func elapsed() -> UInt64 { clock.monotonicNanoseconds() - began }

    private func isOver(_ now: UInt64) -> Bool {
        if let callCount = plan.callCount, startedCount >= callCount { return true }
        if let duration = plan.durationNanoseconds, now >= duration { return true }
        return false
    }

    /// Scheduled start of the next call, in nanoseconds since the start of the run; nil without a rate.
    private var nextStartNanoseconds: UInt64? {
        plan.callsPerSecond.map { UInt64(Double(startedCount) / $0 * 1e9) }
    }

    private func nanosecondsToNextCall(_ now: UInt64) -> UInt64 {
        guard !idleClients.isEmpty, let next = nextStartNanoseconds else { return 100_000_000 }
        return next > now ? min(next - now, 100_000_000) : 0
    }

    private mutating func startCalls(_ now: UInt64) {
        while !isOver(now), let client = idleClients.last {
            if let next = nextStartNanoseconds, next > now { return }
            idleClients.removeLast()
            let start = nextStartNanoseconds ?? now
            let call = script.next(client: client)
            let id = channel.startUnary(
                call.path, message: call.message, timeoutNanoseconds: plan.timeoutNanoseconds)
            pending[id] = Pending(client: client, kind: call.kind, startNanoseconds: start)
            startedCount += 1
        }
    }

    private mutating func finish(_ call: CallID, _ status: GRPCStatus) {
        guard let finished = pending.removeValue(forKey: call) else { return }
        let now = elapsed()
        idleClients.append(finished.client)
        if status.isSuccess { script.handleResponse(client: finished.client, message: finished.message) }
        tally.record(
            kind: finished.kind, nanoseconds: now - min(now, finished.startNanoseconds), atNanoseconds: now,
            error: status.isSuccess ? nil : "\(status.error)")
        progress.add()
    }
}

extension LoadRun {
    /// Opens connections one after the other on each thread. Each is closed after a serializable read.
    package func runConnects() -> Outcome {
        run { thread, _, share, began in
            let clock = RealClock()
            var request = RangeRequest()
            request.key = [0]
            request.serializable = true
            let message = request.encoded()
            var tally = LoadTally()
            for count in 0..<(share.callCount ?? .max) {
                let start = clock.monotonicNanoseconds() - began
                if let duration = share.durationNanoseconds, start >= duration { break }
                let channel = target.connect(thread + Int(truncatingIfNeeded: count))
                let result = channel.call(
                    EtcdPath.range, message: message, timeoutNanoseconds: share.timeoutNanoseconds)
                channel.close()
                let end = clock.monotonicNanoseconds() - began
                var error: String?
                if case .failure(let status) = result { error = "\(status.error)" }
                tally.record(kind: "connection", nanoseconds: end - start, atNanoseconds: end, error: error)
                progress.add()
            }
            return tally
        }
    }
}
