/// An activity of a member, such as leases or compactions. It owns its state, and shares `NodeState` with the others.
///
/// `Node.init` lists all components. In each round, `Node` first calls `tick` if a deadline has passed, and then
/// `step`. A component never waits: it starts a job or sends a message, and continues when the result arrives.
protocol Component: AnyObject {
    /// Time at which `tick` or `step` has work again if no event arrives before, in nanoseconds of the monotonic clock.
    /// Any time in the past means at once, `.max` never. A missing deadline delays the work until the next event.
    var nextDeadline: UInt64 { get }

    /// Handles the passage of time, such as timeouts. Called after a wait once any component's deadline has passed.
    func tick()

    /// Does the work that events, the passage of time or earlier components have made possible.
    func step()

    /// Drops a request that has ended, without a response. Ignores an unknown token.
    func cancel(_ token: RequestToken)

    /// Handles a new leader, or a new term of the same leader. Called before `step`.
    func leaderChanged()

    /// Handles the replacement of the store by a snapshot from the leader.
    func storeReplaced()
}

extension Component {
    var nextDeadline: UInt64 { .max }
    func tick() {}
    func step() {}
    func cancel(_ token: RequestToken) {}
    func leaderChanged() {}
    func storeReplaced() {}
}
