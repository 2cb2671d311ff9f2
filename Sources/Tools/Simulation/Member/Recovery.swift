internal import ClientAPI
internal import EtcdMessages
internal import Node
internal import Primitives
internal import SimulatedPlatform

/// A member that was restarted after a crash, and the state it recovered.
struct Recovery {
    let member: SimulatedMember
    let state: RecoveredState

    init(disk: SimulatedDisk, clock: SimulatedClock, settings: SimulationSettings) throws(SimulationFailure) {
        do throws(NodeError) {
            member = try SimulatedMember(
                disk: disk, clock: clock, settings: settings.nodeSettings(),
                gateway: .init(percent: settings.gatewayPercent))
        } catch {
            throw SimulationFailure("the member does not start again: \(error)")
        }
        try RestartAudit.check(member, settings.nodeSettings())
        member.settle()
        if let error = member.stopError { throw SimulationFailure("the member stopped as it started: \(error)") }
        state = try RecoveredState(member.node)
    }

    /// Checks that the member serves requests: a put must succeed at the next revision.
    func serves() throws(SimulationFailure) {
        var request = PutRequest()
        request.key = Bytes(text: "afterwards")
        let number = CallNumber(rawValue: .max)
        member.call(.put, request, number)
        for _ in 0..<1000 {
            if let result = member.takeResults().first(where: { $0.number == number })?.result {
                guard case .success(let response) = result, response.revision == state.revision + 1 else {
                    throw SimulationFailure("unexpected result of a put after the start: \(result)")
                }
                return
            }
            guard let actor = member.runnableActors.first else { break }
            member.run(actor)
        }
        throw SimulationFailure("no response to a put after the start")
    }
}
