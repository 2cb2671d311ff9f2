internal import EtcdMessages

/// The highest revision that any client had received at each time. Operations that are called later must not return a
/// lower one.
struct RevisionFloors {
    struct Floor {
        var revision: Int64
        /// The operation or watch that received it, for messages.
        var source: String
    }

    private struct Step {
        var time: UInt64
        var revision: Int64
        /// Index of the operation; nil for a watch.
        var operation: Int?
        var watch = 0
    }

    private let history: History
    /// The steps that raise the floor, ordered by time.
    private var steps: [Step] = []

    init(_ history: History) {
        self.history = history
        var all: [Step] = []
        for (number, operation) in history.operations.enumerated() {
            guard case .completed(let response, let time) = operation.outcome else { continue }
            all.append(Step(time: time, revision: response.header?.revision ?? 0, operation: number))
        }
        for watch in history.watches {
            for received in watch.responses {
                guard let time = received.time else { continue }
                let last = received.response.events.last?.kv?.modRevision ?? 0
                let revision = max(last, received.response.header?.revision ?? 0)
                all.append(Step(time: time, revision: revision, operation: nil, watch: watch.number))
            }
        }
        all.sort { ($0.time, $0.revision) < ($1.time, $1.revision) }
        for step in all where step.revision > steps.last?.revision ?? history.startRevision { steps.append(step) }
    }

    /// Returns the highest revision received strictly before a time.
    func floor(before time: UInt64) -> Floor {
        var (low, high) = (0, steps.count)
        while low < high {
            let middle = (low + high) / 2
            if steps[middle].time < time { low = middle + 1 } else { high = middle }
        }
        guard low > 0 else { return Floor(revision: history.startRevision, source: "the start") }
        let step = steps[low - 1]
        return Floor(
            revision: step.revision,
            source: step.operation.map { history.operations[$0].text } ?? "watch \(step.watch)")
    }
}
