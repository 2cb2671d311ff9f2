package import Primitives
internal import SimulatedPlatform

/// The events of a run in order: a hash of all events, and the latest ones as text.
struct SimulationTrace {
    private var hashOfAll = TraceHash()
    private var recent: [String] = []
    private(set) var eventCount = 0

    private static let keptLineCount = 200

    /// True if events are formatted as text, which takes most of a run's time. The hash does not depend on it.
    var keepsLines = true

    /// Receives each event as text when it happens.
    private var traceLine: ((String) -> Void)?

    /// Selects which events are formatted as text.
    mutating func setTraceOutput(_ traceOutput: TraceOutput) {
        switch traceOutput {
        case .nothing: keepsLines = false
        case .last: keepsLines = true
        case .everything(let tell):
            keepsLines = true
            traceLine = tell
        }
    }

    var hash: UInt64 { hashOfAll.value }

    /// The latest events, oldest first.
    var lines: [String] { Array(recent.suffix(Self.keptLineCount)) }

    mutating func add(_ event: String, _ detail: @autoclosure () -> String) {
        eventCount += 1
        let line = "\(eventCount) \(event) \(detail())"
        hashOfAll.mix(line)
        keep(line)
    }

    /// Adds an event that is identified by `numbers`. Only they are hashed; `detail` is for readers.
    @inline(__always)
    mutating func add<let count: Int>(
        _ event: StaticString, _ numbers: InlineArray<count, UInt64>, _ detail: @autoclosure () -> String
    ) {
        eventCount += 1
        hashOfAll.mix(event)
        for index in numbers.indices { hashOfAll.mix(numbers[index]) }
        if keepsLines { keep("\(eventCount) \(event) \(detail())") }
    }

    /// Adds an event that is identified by `numbers` and by the numbers of a packet.
    @inline(__always)
    mutating func add<let count: Int>(
        _ event: StaticString, _ numbers: InlineArray<count, UInt64>, _ packet: ClusterPacket,
        _ detail: @autoclosure () -> String
    ) {
        eventCount += 1
        hashOfAll.mix(event)
        for index in numbers.indices { hashOfAll.mix(numbers[index]) }
        packet.mix(into: &hashOfAll)
        if keepsLines { keep("\(eventCount) \(event) \(detail())") }
    }

    @inline(never)
    private mutating func keep(_ line: String) {
        traceLine?(line)
        recent.append(line)
        if recent.count > 2 * Self.keptLineCount { recent.removeFirst(Self.keptLineCount) }
    }

    mutating func mix(disk: SimulatedDisk) {
        hashOfAll.mix(disk.traceHash.value)
    }
}

/// A rule violation found by a simulation run. The seed and the commit are sufficient to reproduce it.
package struct SimulationFailure: Error, CustomStringConvertible {
    /// Description of the violation.
    package var text: String
    /// The last events before the violation.
    package var trace: [String] = []
    /// All client requests and responses, for `martlet-sim check-history`; nil if the run does not record them.
    package var recordedHistory: Bytes?

    init(_ text: String) {
        self.text = text
    }

    package var description: String { ([text] + trace.map { "  \($0)" }).joined(separator: "\n") }
}
