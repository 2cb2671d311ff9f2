internal import Environment
internal import EtcdMessages
internal import GRPCCore
internal import Platform
internal import Primitives
internal import Synchronization

/// State shared by the writer and the watching connections.
final class WatchProgress: Sendable {
    /// Number of watchers that the server has created.
    let created = Atomic<Int>(0)
    /// Whether the writer has finished.
    let isWriterDone = Atomic<Bool>(false)
    /// Number of acknowledged puts.
    let puts = Atomic<Int>(0)
    /// Number of events received on all connections.
    let events = Atomic<Int>(0)
    /// Number of failed watching connections.
    let failures = Atomic<Int>(0)
    /// Time at which all watchers existed, in nanoseconds since the start of the run.
    let readyNanoseconds = Atomic<UInt64>(0)
}

/// The watchers of one connection. Each value begins with the time of its put, from which the latency of the event is
/// calculated.
struct WatchLoad {
    let channel: GRPCClientChannel
    /// The keys to watch on each stream.
    let streams: [[Bytes]]
    let wantsPrevious: Bool
    let expectedEvents: @Sendable () -> Int?
    let shared: WatchProgress
    let began: UInt64
    let progress: LoadProgress
    private let clock = RealClock()
    private var tally = LoadTally()

    /// Time without events, in nanoseconds, after which the missing events count as lost.
    private static let timeout: UInt64 = 10_000_000_000

    init(
        channel: GRPCClientChannel, streams: [[Bytes]], wantsPrevious: Bool, shared: WatchProgress, began: UInt64,
        progress: LoadProgress, expectedEvents: @escaping @Sendable () -> Int?
    ) {
        self.channel = channel
        self.streams = streams
        self.wantsPrevious = wantsPrevious
        self.shared = shared
        self.began = began
        self.progress = progress
        self.expectedEvents = expectedEvents
    }

    mutating func run() -> LoadTally {
        for keys in streams { open(keys) }
        var lastEvent = elapsed()
        while true {
            if let expected = expectedEvents() {
                if shared.events.load(ordering: .relaxed) >= expected { return tally }
                if elapsed() - lastEvent > Self.timeout {
                    tally.record(kind: "event", nanoseconds: 0, atNanoseconds: elapsed(), error: "events are missing")
                    return tally
                }
            }
            var messages: [Bytes] = []
            var failure: GRPCStatus?
            channel.poll(timeoutNanoseconds: 20_000_000) { _, event in
                switch event {
                case .message(let message): messages.append(message)
                case .ended(let status): failure = status
                case .sent: break
                }
            }
            let now = elapsed()
            for message in messages where take(message, now) { lastEvent = now }
            if let failure {
                tally.record(kind: "event", nanoseconds: 0, atNanoseconds: now, error: "\(failure.error)")
                shared.failures.add(1, ordering: .relaxed)
                return tally
            }
        }
    }

    private func elapsed() -> UInt64 { clock.monotonicNanoseconds() - began }

    private func open(_ keys: [Bytes]) {
        let stream = channel.openStream(EtcdPath.watch)
        for key in keys {
            var create = WatchCreateRequest()
            create.key = key
            create.prevKv = wantsPrevious
            var request = WatchRequest()
            request.requestUnion = .create(create)
            channel.send(stream, message: request.encoded())
        }
    }

    /// Handles a watch response and returns whether it contains events.
    private mutating func take(_ message: Bytes, _ now: UInt64) -> Bool {
        guard let response = try? WatchResponse(decoding: message) else { return false }
        if response.created { shared.created.add(1, ordering: .relaxed) }
        for event in response.events {
            let sent = (event.kv?.value ?? []).prefix(8).reduce(0 as UInt64) { $0 << 8 | UInt64($1) }
            tally.record(kind: "event", nanoseconds: now - min(now, sent), atNanoseconds: now)
        }
        shared.events.add(response.events.count, ordering: .relaxed)
        progress.add(response.events.count)
        return !response.events.isEmpty
    }
}

/// The puts that cause watch events.
struct WatchedPuts: LoadScript {
    let keys: [Bytes]
    let valueByteCount: Int
    let began: UInt64
    let shared: WatchProgress
    private var number = 0

    init(keys: [Bytes], valueByteCount: Int, began: UInt64, shared: WatchProgress) {
        self.keys = keys
        self.valueByteCount = valueByteCount
        self.began = began
        self.shared = shared
    }

    mutating func next(client: Int) -> LoadCall {
        var request = PutRequest()
        request.key = keys[number % keys.count]
        number += 1
        let now = RealClock().monotonicNanoseconds() - began
        request.value = (0..<8).map { UInt8(truncatingIfNeeded: now >> UInt64(56 - 8 * $0)) }
        request.value += Bytes(repeating: UInt8(ascii: "v"), count: max(0, valueByteCount - 8))
        return LoadCall(kind: "put", path: EtcdPath.put, message: request)
    }

    mutating func handleResponse(client: Int, message: Bytes) {
        shared.puts.add(1, ordering: .relaxed)
    }
}

extension LoadRun {
    /// Measures watch events. The first connection performs the puts once all watchers exist, and the other connections
    /// watch. The outcome contains the events from then on.
    ///
    /// - Parameter whenReady: Called once all watchers exist, to start the measurement.
    package func runWatch(
        _ watches: WatchPlan, keys: KeySpace, whenReady: @escaping @Sendable () -> Void
    ) -> Outcome {
        let shared = WatchProgress()
        let allKeys = watches.sharesKey ? [keys.key(0)] : (0..<watches.watcherCount).map(keys.key)
        var threads = self
        threads.plan.connectionCount = plan.connectionCount + 1
        let watching = plan.connectionCount
        let outcome = threads.run { connection, channel, _, began in
            guard connection > 0 else {
                return write(allKeys, keys, watches, shared, channel, began, whenReady: whenReady)
            }
            let streams = Self.distribute(allKeys, watches, connection: connection - 1, of: watching)
            var load = WatchLoad(
                channel: channel, streams: streams, wantsPrevious: watches.wantsPrevious, shared: shared,
                began: began, progress: progress
            ) {
                guard shared.isWriterDone.load(ordering: .acquiring) else { return nil }
                return Int(watches.eventCount(puts: UInt64(shared.puts.load(ordering: .relaxed))))
            }
            return load.run()
        }
        return Outcome(
            tally: outcome.tally,
            nanoseconds: outcome.nanoseconds - shared.readyNanoseconds.load(ordering: .relaxed))
    }

    /// Performs the puts and returns only their errors, because their latency is not part of the measurement.
    private func write(
        _ allKeys: [Bytes], _ keys: KeySpace, _ watches: WatchPlan, _ shared: WatchProgress,
        _ channel: GRPCClientChannel, _ began: UInt64, whenReady: () -> Void
    ) -> LoadTally {
        defer { shared.isWriterDone.store(true, ordering: .releasing) }
        while shared.created.load(ordering: .relaxed) < watches.watcherCount {
            if shared.failures.load(ordering: .relaxed) > 0 { return LoadTally() }
            channel.poll(timeoutNanoseconds: 5_000_000) { _, _ in }
        }
        whenReady()
        var share = plan
        share.connectionCount = 1
        let readyAt = RealClock().monotonicNanoseconds()
        shared.readyNanoseconds.store(readyAt - began, ordering: .relaxed)
        let script = WatchedPuts(
            keys: allKeys, valueByteCount: keys.valueByteCount, began: began, shared: shared)
        var load = ConnectionLoad(
            channel: channel, plan: share, script: script, began: readyAt, progress: LoadProgress())
        return load.run().errorsOnly
    }

    /// Returns the keys for each stream of a connection. Streams are distributed over the connections, and watchers
    /// over the streams.
    private static func distribute(
        _ keys: [Bytes], _ watches: WatchPlan, connection: Int, of connectionCount: Int
    ) -> [[Bytes]] {
        stride(from: connection, to: watches.streamCount, by: connectionCount).map { stream in
            stride(from: stream, to: watches.watcherCount, by: watches.streamCount).map { keys[$0 % keys.count] }
        }
    }
}

/// Number and distribution of watchers for `LoadRun.runWatch`.
package struct WatchPlan: Sendable {
    /// Total number of streams on all watching connections.
    package var streamCount = 1
    /// Total number of watchers on all streams.
    package var watcherCount = 1
    /// Whether all watchers watch the same key, so that each put causes an event for every watcher. Otherwise each
    /// watcher has its own key.
    package var sharesKey = true
    /// Whether events contain the previous key-value pair.
    package var wantsPrevious = false

    package init() {}

    /// Returns the number of events that the puts cause.
    func eventCount(puts: UInt64) -> UInt64 { sharesKey ? puts * UInt64(watcherCount) : puts }
}
