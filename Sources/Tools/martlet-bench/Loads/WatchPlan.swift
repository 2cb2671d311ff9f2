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
