internal import MVCC
internal import Primitives

/// Progress notifications: they state that a watch, or all watches of a stream, received every event up to a revision.
///
/// They share the queue with events, so they are sent after all earlier events and before all later ones (ordering rule
/// 9 in `docs/architecture.md`). If a watcher falls behind before a notification is sent, the notification is dropped.
extension WatchHub {
    /// Handles a client's progress request. The stream responds only if all its watches have reached their start
    /// revision and have no missing events except those in the queue. A watch that a compaction has canceled prevents
    /// the response until the client cancels it, too.
    package func requestProgress(on id: WatchStreamID) {
        let current = mvcc.currentRevision
        guard let stream = streams[id], !stream.watchers.isEmpty,
            stream.lateCount == 0 || Canary.progressOvertakesEvents.isChosen,
            stream.advanceStarts(to: current), acceptsRequests(id)
        else { return }
        enqueue(.progress(revision: current, generation: stream.generation), on: stream)
    }

    /// Time of the next `tick` with work to do, in nanoseconds of the monotonic clock.
    package var nextTick: UInt64 { nextNotice }

    /// Queues the scheduled progress notifications.
    ///
    /// - Parameter now: Nanoseconds of the monotonic clock.
    package func tick(now: UInt64) {
        guard now >= nextNotice else { return }
        // The deadlines of many streams may be close together. The minimum delay lets them share one pass over all
        // streams.
        var next = UInt64.max
        for stream in streamList {
            if stream.nextNotice <= now {
                notify(stream)
                schedule(stream, now: now)
            }
            next = min(next, stream.nextNotice)
        }
        nextNotice = max(next, Self.sum(now, settings.progressIntervalNanoseconds / 1000))
    }

    func scheduleNotice(_ stream: WatchStream, now: UInt64) {
        schedule(stream, now: now)
        nextNotice = min(nextNotice, stream.nextNotice)
    }

    /// Schedules the next progress notification of a stream after the interval plus up to 10 %. The additional time
    /// depends on the stream's ID, so that streams opened at the same time are notified at different times.
    private func schedule(_ stream: WatchStream, now: UInt64) {
        let interval = settings.progressIntervalNanoseconds
        let mixed = (stream.id.rawValue &+ stream.noticeCount &* 0xd134_2543_de82_ef95) &* 0x9e37_79b9_7f4a_7c15
        stream.noticeCount &+= 1
        stream.nextNotice = Self.sum(Self.sum(now, interval), (mixed >> 16) % max(1, interval / 10))
    }

    private static func sum(_ left: UInt64, _ right: UInt64) -> UInt64 {
        let (sum, isOverflow) = left.addingReportingOverflow(right)
        return isOverflow ? .max : sum
    }

    private func notify(_ stream: WatchStream) {
        let current = mvcc.currentRevision
        for watcher in stream.watchers.watchers where watcher.wantsProgress {
            if watcher.needsNotice, !watcher.isNoticeQueued, !watcher.isQueued, watcher.state == .live,
                watcher.startRevision <= current
            {
                watcher.isNoticeQueued = true
                enqueue(.notice(watcher, revision: current, generation: stream.generation), on: stream)
            }
            watcher.needsNotice = true
        }
    }
}
