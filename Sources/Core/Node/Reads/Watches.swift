package import Auth
package import EtcdMessages
internal import MVCC
internal import Primitives
package import Watch

/// Serves watches. The shell takes messages: it requests the next one after `streamReady`, and whenever the transport
/// of the stream has accepted the previous one. A client that stops reading therefore uses no further memory.
package final class Watches: Component {
    /// Cost of a message that the lock manager decodes, relative to its encoding.
    private static let decodingFactor = 8

    private let state: NodeState
    private let hub: WatchHub
    /// The `messageCost` of the hub from which on long messages wait for the next round.
    private var maxCost: Int

    init(_ state: NodeState) {
        self.state = state
        hub = WatchHub(mvcc: state.mvcc, settings: state.settings.watchSettings)
        maxCost = state.settings.watches.roundCost
    }

    /// Metrics of watches.
    package var counters: WatchCounters { hub.counters }

    /// Whether the events that were read from history fit into their memory, for the simulator.
    package var isWithinLimits: Bool { hub.isWithinLimits }

    // MARK: Streams

    /// Opens a watch stream for a client.
    package func open(_ stream: RequestToken) {
        hub.open(WatchStreamID(stream), now: state.now)
    }

    /// Creates a watch. The stream delivers the response, also if the watch is rejected.
    package func create(_ request: WatchCreateRequest, from sender: Sender = .anonymous, on stream: RequestToken) {
        hub.create(request, on: WatchStreamID(stream), denial: denial(of: request, from: sender))
    }

    /// Returns the error if the client may not read the watched range; nil if it may.
    private func denial(of request: WatchCreateRequest, from sender: Sender) -> EtcdError? {
        do throws(EtcdError) {
            try state.check(.watch(key: request.key, rangeEnd: request.rangeEnd), sender)
            return nil
        } catch {
            return error
        }
    }

    /// Cancels a watch.
    package func cancel(_ id: Int64, on stream: RequestToken) {
        hub.cancel(id, on: WatchStreamID(stream))
    }

    /// Requests a progress notification for all watches of a stream.
    package func requestProgress(on stream: RequestToken) {
        hub.requestProgress(on: WatchStreamID(stream))
    }

    /// Closes a stream. Unknown streams are ignored.
    package func close(_ stream: RequestToken) {
        hub.close(WatchStreamID(stream))
        state.responses.cancel(stream)
    }

    /// Returns whether the next request of a stream should be read. False if too many responses wait for a client that
    /// does not read them. Check again after each message.
    package func acceptsRequests(on stream: RequestToken) -> Bool {
        hub.acceptsRequests(WatchStreamID(stream))
    }

    /// Begins a round of the event loop. One revision can give thousands of streams a long message.
    package func beginRound() { maxCost = hub.messageCost + state.settings.watches.roundCost }

    /// Whether this round may build a further long message. Otherwise its stream waits like those without memory.
    package var hasTime: Bool { hub.messageCost < maxCost }

    /// Returns the next message for a stream whose transport can accept one; nil if there is none. `streamReady` then
    /// reports the next one.
    package func nextMessage(_ stream: RequestToken) -> EncodedResponse? {
        guard !state.isStopped else { return nil }
        // A short message needs no charge, so clients that fill the budget do not delay it.
        let isAdmitted = state.responses.admitsMessage(on: stream)
        let startCost = hub.messageCost
        do throws(MVCCError) {
            let message = try hub.nextMessage(
                WatchStreamID(stream), maxByteCount: state.responses.maxMessageByteCount(on: stream),
                shortByteCount: isAdmitted && hasTime ? nil : state.responses.minLargeByteCount(on: stream))
            state.responses.hold(byteCount: hub.fragmentByteCount(of: WatchStreamID(stream)), on: stream)
            if stream.requester == .lock, let message {
                maxCost -= Self.decodingFactor * max(message.body.count, hub.messageCost - startCost)
            }
            if !isAdmitted || !hasTime, message == nil, hub.hasQueuedItems(WatchStreamID(stream)) {
                state.responses.suspend(stream)
            }
            return message
        } catch .etcd(let error) {
            close(stream)
            state.reject(stream, error)
        } catch {
            state.stop(.mvcc(error))
        }
        return nil
    }

    // MARK: Work

    /// Passes the key changes of the last entry to the watches.
    func publishChanges() {
        do throws(MVCCError) {
            try hub.publish(state.mvcc.lastChanges)
        } catch {
            state.stop(.mvcc(error))
        }
    }

    /// Whether watches are reading past events, or streams have messages that were not reported yet.
    package var hasWork: Bool { hub.hasWork || hub.hasAnnounced }

    var nextDeadline: UInt64 { hasWork ? 0 : hub.nextTick }

    func tick() { hub.tick(now: state.now) }

    /// Advances by one slice the watches that are reading past events, and reports streams that have a message.
    func step() {
        do throws(MVCCError) {
            if hub.hasWork { try hub.step() }
        } catch {
            state.stop(.mvcc(error))
            return
        }
        if let job = hub.beginJob() { state.emit(.read(.history(job))) }
        for stream in hub.takeAnnounced() { state.emit(.streamReady(RequestToken(rawValue: stream.rawValue))) }
    }

    func read(_ job: HistoryJob, _ result: Result<HistoryJob.Outcome, MVCCError>) {
        switch result {
        case .success(let outcome): hub.finish(job, outcome)
        case .failure(let error): state.stop(.mvcc(error))
        }
    }

    func storeReplaced() { hub.restore(from: state.mvcc) }
}

extension WatchStreamID {
    fileprivate init(_ token: RequestToken) {
        self.init(rawValue: token.rawValue)
    }
}
