internal import ClientAPI
internal import Environment
internal import EtcdMessages
internal import MVCC
internal import Node
internal import Primitives
internal import SimulatedPlatform

/// Damages a value in the backend file of a running member, after the member has verified its page. Later writes copy
/// the page or the value. The copy must not receive a valid checksum, so the next start must fail.
struct RunningDamage {
    /// The only member of its cluster.
    let member: SimulatedMember
    let clock: SimulatedClock
    let settings: NodeSettings

    private static let key = Bytes(text: "damaged")
    /// Number of the calls, whose responses are ignored.
    private static let call = CallNumber(rawValue: 1 << 40)

    func check(_ entropy: inout SeededEntropy) throws(SimulationFailure) {
        var put = PutRequest()
        (put.key, put.value) = (Self.key, Bytes(repeating: 1, count: 1 + entropy.below(600)))
        var range = RangeRequest()
        range.key = Self.key
        member.settle()
        commit(.put, put)
        commit(.range, range)
        let file = try StoreFileAudit(member.disk.contents(of: settings.storePath) ?? [])
        guard let value = file.values.last, value.revision == member.node.mvcc.currentRevision else {
            throw SimulationFailure("the last put is not committed to the backend")
        }
        member.disk.flipBit(entropy.below(8), at: value.range.upperBound - 1, of: settings.storePath)
        if entropy.below(2) == 0 {
            (put.value, put.ignoreValue) = ([], true)
        } else {
            put.key = Bytes(text: "neighbor")
        }
        commit(.put, put)
        do throws(NodeError) {
            let disk = member.disk.crashClone(.keepAll, entropy: &entropy)
            try SimulatedMember(disk: disk, clock: clock, settings: settings).close()
        } catch {
            return
        }
        throw SimulationFailure("the damaged value at revision \(value.revision) has a valid checksum")
    }

    /// Executes a request, and waits until its effects are in the backend file or the member has stopped.
    private func commit(_ method: EtcdMethod, _ request: some EtcdMessage) {
        member.call(method, request, Self.call)
        for _ in 0..<3 {
            while member.stopError == nil, let actor = member.runnableActors.first { member.run(actor) }
            if member.stopError == nil { member.advance(nanoseconds: settings.commitIntervalNanoseconds) }
        }
    }
}
