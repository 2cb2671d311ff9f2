internal import ClientAPI
internal import Replica

/// An event that another thread reports to the loop.
enum LoopEvent: Sendable {
    case input(ReplicaInput)
    /// An event of the JSON gateway.
    case gateway(GatewayEvent)
}
