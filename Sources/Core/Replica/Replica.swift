package import ClientAPI
internal import EtcdMessages
package import MonitoringAPI
package import Node
package import PeerAPI
internal import Primitives

/// A member with all its services. The server, the simulator and tests run the same code in different environments.
///
/// ```
///  clients    CallTransport ──> EtcdServices ──┐
///  operators  HTTPCall ───────> MonitoringAPI ─┼─> Node ──> ReplicaEnvironment
///  members    HTTPCall ───────> PeerAPI ───────┘     jobs, messages, events
/// ```
/// Each round of its thread consists of `step`, a wait of at most `nanosecondsToNextWork`, `tick`, and the events that
/// ended the wait.
package final class Replica {
    package let node: Node
    package let services: EtcdServices
    package let monitoring: MonitoringAPI
    package let peerAPI: PeerAPI

    package init(node: Node, services: EtcdServices, monitoring: MonitoringAPI) {
        self.node = node
        self.services = services
        self.monitoring = monitoring
        peerAPI = PeerAPI(member: node)
    }

    /// Advances the time. Must be called after each wait, before the events that ended it.
    package func tick(now: UInt64) {
        node.tick(now: now)
        services.tick()
    }

    /// Returns the time in nanoseconds until `step` has work again, if no event arrives before.
    package func nanosecondsToNextWork(max longest: UInt64) -> UInt64 {
        let deadline = services.nextDeadline
        return node.nanosecondsToNextWork(max: deadline > node.now ? min(longest, deadline - node.now) : 0)
    }

    /// Does all work that is possible now: sends responses, and passes jobs and messages to the environment.
    package func step(in environment: any ReplicaEnvironment) {
        for effect in node.takeEffects() { execute(effect, in: environment) }
    }

    private func execute(_ effect: NodeEffect, in environment: any ReplicaEnvironment) {
        switch effect {
        case .log(let job): environment.run(job)
        case .commit(let job): environment.run(job)
        case .read(let job): environment.run(job)
        case .backup(let job): environment.run(job)
        case .hashPassword(let job): environment.run(job)
        case .install(let job): environment.run(job)
        case .send(let messages): environment.send(messages)
        case .sendSnapshot(let member, let message, let snapshot, let token):
            environment.sendSnapshot(snapshot, message, to: member, token)
        case .peersChanged(let peers): environment.connect(to: peers)
        case .peerRequest(let request): environment.send(request)
        case .respond(let token, let result): respond(token, result)
        case .respondLarge(let token, let response):
            services.respond(to: token, response, whenReleased: environment.completion(.responseReleased(token)))
        case .streamReady(let token): services.streamReady(token)
        case .snapshotOpened(let token, let snapshot): services.snapshotOpened(token, snapshot)
        case .snapshotChunk(let token, let result): services.snapshotRead(token, result)
        case .event(let event): environment.report(event)
        case .ready: environment.replicaIsReady()
        case .stop(let error): environment.replicaStopped(error)
        }
    }

    private func respond(_ token: RequestToken, _ result: Result<EncodedResponse, EtcdError>) {
        switch token.requester {
        case .call, .lock: services.respond(to: token, result)
        case .monitoring: monitoring.complete(token, result)
        case .peer: peerAPI.complete(token, result)
        case .member: unreachable("the node handles the results of its own requests")
        }
    }
}
