internal import Environment
internal import EtcdMessages
internal import GRPCCore
internal import Platform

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
