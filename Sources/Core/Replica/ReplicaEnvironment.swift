package import EtcdMessages
package import Node
package import Primitives
package import Store

/// The threads, disks and network of a member: real ones in the server, simulated ones in tests.
///
/// A member calls these functions on its own thread, and never waits. The environment runs each kind of job on a thread
/// of its own, in the order of the calls, and passes the results to `Replica.handle` on the member's thread.
package protocol ReplicaEnvironment: AnyObject {
    /// Writes to the log, and syncs it.
    func run(_ job: LogJob)
    /// Commits changes to the backend.
    func run(_ job: CommitJob)
    /// Reads from an immutable view of the store. Short jobs may overtake other reads.
    func run(_ job: ReadJob)
    /// Writes a backup. Only called with `NodeSettings.backups`.
    func run(_ job: BackupJob)
    /// Hashes a password, with secure random numbers.
    func run(_ job: PasswordJob)
    /// Installs a snapshot from the leader, or releases large resources.
    func run(_ job: InstallJob)

    /// Sends messages to other members, in this order for each member. Messages that cannot be sent are dropped, and
    /// reported with `PeerEvent.unreachable`.
    func send(_ messages: [RaftMessage])
    /// Sends a snapshot to a member: the message, then the file. Result: `PeerEvent.snapshotSent`.
    func sendSnapshot(_ snapshot: StoreSnapshot, _ message: RaftMessage, to member: MemberID, _ token: RequestToken)
    /// Sends a request to another member. Result: `PeerEvent.responded`.
    func send(_ request: PeerRequest)
    /// Replaces the list of all other members. Connections to members that are not in it are closed after their pending
    /// messages are sent.
    ///
    /// - Parameter removed: The former members, which are told of their removal when they connect.
    func connect(to peers: [Peer], removed: [MemberID])

    /// Writes an event to the log of the process.
    func report(_ event: NodeEvent)
    /// Starts to serve clients.
    func replicaIsReady()
    /// Stops accepting connections and calls of clients. Result: `ReplicaInput.clientsDrained`.
    func drainClients()
    /// Cancels the remaining calls, and ends the process. Follows `drainClients`.
    ///
    /// - Parameter error: Nil after a requested shutdown. Otherwise the member sends no further responses (ordering
    ///   rule 5).
    func replicaStopped(_ error: NodeError?)
}
