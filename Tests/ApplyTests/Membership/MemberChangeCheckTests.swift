import Apply
import EtcdMessages
import Primitives
import SimulatedPlatform
import Store
import Testing

/// Changes that a member rejects before the proposal (etcd v3.6.14 `server/etcdserver/server.go`, `mayAddMember`,
/// `mayRemoveMember`, `mayPromoteMember`).
@Suite struct MemberChangeCheckTests {
    private let cluster: Cluster

    init() throws {
        cluster = try Cluster(store: try Store.open(disk: SimulatedDisk(), path: "/db"), maxLearnerCount: 2)
    }

    /// Creates the members 1, 2 and so on, of which some have never started, and the learners 11, 12 and so on.
    private func fill(voters: Int, unstarted: Set<UInt64> = [], learners: Int = 0) throws {
        let ids = (1...UInt64(voters)).map { ($0, false) } + (0..<UInt64(learners)).map { ($0 + 11, true) }
        for (id, isLearner) in ids {
            let member = ClusterMember(id: MemberID(id), peerURLs: [url(id)], isLearner: isLearner)
            _ = try cluster.apply(MemberChange.add(member).confChange)
            if !unstarted.contains(id) {
                try cluster.setAttributes(MemberID(id), name: Bytes(text: "m\(id)"), clientURLs: [])
            }
        }
    }

    private func url(_ id: UInt64) -> Bytes { Bytes(text: "http://10.0.0.\(id):2380") }

    private func ids(_ numbers: [UInt64]) -> [MemberID] { numbers.map { MemberID($0) } }

    private func rejection(_ change: MemberChange, isStrict: Bool = true, _ reach: MemberReach) -> EtcdError? {
        do throws(EtcdError) {
            try cluster.check(change, isStrict: isStrict, reach)
            return nil
        } catch {
            return error
        }
    }

    private func adding(isLearner: Bool = false) -> MemberChange {
        .add(ClusterMember(id: MemberID(99), peerURLs: [url(99)], isLearner: isLearner))
    }

    /// Errors of adding a voter or a learner, for clusters with these steady connections of member 1.
    @Test(
        arguments: [
            (voters: 1, unstarted: [], steady: [], voter: nil, learner: nil),
            (voters: 1, unstarted: [1], steady: [], voter: .memberNotEnoughStarted, learner: nil),
            (voters: 2, unstarted: [], steady: [2], voter: nil, learner: nil),
            (voters: 2, unstarted: [], steady: [], voter: .unhealthy, learner: .unhealthy),
            (voters: 2, unstarted: [2], steady: [], voter: .memberNotEnoughStarted, learner: .unhealthy),
            (voters: 3, unstarted: [], steady: [2, 3], voter: nil, learner: nil),
            (voters: 3, unstarted: [], steady: [2], voter: .unhealthy, learner: .unhealthy),
            (voters: 3, unstarted: [3], steady: [2, 3], voter: .memberNotEnoughStarted, learner: nil),
            (voters: 4, unstarted: [], steady: [2, 3], voter: nil, learner: nil),
            (voters: 4, unstarted: [], steady: [2], voter: .unhealthy, learner: .unhealthy),
            (voters: 5, unstarted: [], steady: [2, 3, 4], voter: nil, learner: nil),
            (voters: 5, unstarted: [5], steady: [2, 3, 4], voter: nil, learner: nil),
            (voters: 5, unstarted: [4, 5], steady: [2, 3, 4], voter: .memberNotEnoughStarted, learner: nil),
            (voters: 5, unstarted: [], steady: [2, 3], voter: .unhealthy, learner: .unhealthy),
        ] as [(voters: Int, unstarted: Set<UInt64>, steady: [UInt64], voter: EtcdError?, learner: EtcdError?)])
    func additions(
        voters: Int, unstarted: Set<UInt64>, steady: [UInt64], voter: EtcdError?, learner: EtcdError?
    ) throws {
        try fill(voters: voters, unstarted: unstarted)
        let reach = MemberReach(own: MemberID(1), steady: ids(steady), connected: ids(steady))
        #expect(rejection(adding(), reach) == voter)
        #expect(rejection(adding(isLearner: true), reach) == learner)
        #expect(rejection(adding(), isStrict: false, MemberReach(own: MemberID(1))) == nil)
    }

    /// Errors of removing a member, for clusters with these steady and current connections of member 1.
    @Test(
        arguments: [
            (voters: 1, unstarted: [], steady: [], connected: [], removed: 1, rejection: .memberNotEnoughStarted),
            (voters: 2, unstarted: [], steady: [2], connected: [2], removed: 2, rejection: nil),
            (voters: 2, unstarted: [], steady: [], connected: [], removed: 2, rejection: nil),
            (voters: 2, unstarted: [], steady: [], connected: [], removed: 1, rejection: .unhealthy),
            (voters: 2, unstarted: [2], steady: [], connected: [], removed: 2, rejection: nil),
            (voters: 2, unstarted: [2], steady: [], connected: [], removed: 1, rejection: .memberNotEnoughStarted),
            (voters: 3, unstarted: [], steady: [2, 3], connected: [2, 3], removed: 2, rejection: nil),
            (voters: 3, unstarted: [], steady: [2, 3], connected: [2, 3], removed: 1, rejection: nil),
            (voters: 3, unstarted: [], steady: [2], connected: [2], removed: 2, rejection: .unhealthy),
            (voters: 3, unstarted: [], steady: [2], connected: [2], removed: 3, rejection: nil),
            (voters: 3, unstarted: [], steady: [2], connected: [2, 3], removed: 3, rejection: .unhealthy),
            (voters: 3, unstarted: [3], steady: [2], connected: [2], removed: 2, rejection: .memberNotEnoughStarted),
            (voters: 3, unstarted: [3], steady: [2], connected: [2], removed: 3, rejection: nil),
            (voters: 5, unstarted: [], steady: [2, 3, 4], connected: [2, 3, 4], removed: 4, rejection: nil),
            (voters: 5, unstarted: [], steady: [2, 3], connected: [2, 3], removed: 2, rejection: .unhealthy),
            (voters: 5, unstarted: [], steady: [2, 3], connected: [2, 3], removed: 5, rejection: nil),
            (voters: 3, unstarted: [], steady: [2, 3], connected: [2, 3], removed: 77, rejection: .memberNotFound),
            (voters: 1, unstarted: [], steady: [], connected: [], removed: 77, rejection: .memberNotFound),
        ]
            as [(
                voters: Int, unstarted: Set<UInt64>, steady: [UInt64], connected: [UInt64], removed: UInt64,
                rejection: EtcdError?
            )])
    func removals(
        voters: Int, unstarted: Set<UInt64>, steady: [UInt64], connected: [UInt64], removed: UInt64,
        rejection expected: EtcdError?
    ) throws {
        try fill(voters: voters, unstarted: unstarted)
        let reach = MemberReach(own: MemberID(1), steady: ids(steady), connected: ids(connected))
        #expect(rejection(.remove(MemberID(removed)), reach) == expected)
        let careless = rejection(.remove(MemberID(removed)), isStrict: false, MemberReach(own: MemberID(1)))
        #expect(careless == (voters == 1 && removed == 1 || removed == 77 ? expected : nil))
    }

    /// A learner can always be removed, even if other members are down.
    @Test func learnersCanAlwaysBeRemoved() throws {
        try fill(voters: 3, unstarted: [2, 3], learners: 1)
        #expect(rejection(.remove(MemberID(11)), MemberReach(own: MemberID(1))) == nil)
    }

    @Test(
        arguments: [
            (voters: 1, unstarted: [], isInSync: true, rejection: nil),
            (voters: 1, unstarted: [], isInSync: false, rejection: .learnerNotReady),
            (voters: 1, unstarted: [11], isInSync: true, rejection: nil),
            (voters: 2, unstarted: [2], isInSync: true, rejection: nil),
            (voters: 3, unstarted: [3], isInSync: true, rejection: nil),
            (voters: 3, unstarted: [2, 3], isInSync: true, rejection: .memberNotEnoughStarted),
            (voters: 3, unstarted: [2, 3], isInSync: false, rejection: .learnerNotReady),
            (voters: 5, unstarted: [4, 5], isInSync: true, rejection: nil),
            (voters: 5, unstarted: [3, 4, 5], isInSync: true, rejection: .memberNotEnoughStarted),
        ] as [(voters: Int, unstarted: Set<UInt64>, isInSync: Bool, rejection: EtcdError?)])
    func promotions(voters: Int, unstarted: Set<UInt64>, isInSync: Bool, rejection expected: EtcdError?) throws {
        try fill(voters: voters, unstarted: unstarted, learners: 1)
        // The connections do not matter, because a promotion adds a vote of a working member.
        let reach = MemberReach(own: MemberID(1), isLearnerInSync: isInSync)
        #expect(rejection(.promote(MemberID(11)), reach) == expected)
        #expect(rejection(.promote(MemberID(11)), isStrict: false, reach) == (isInSync ? nil : .learnerNotReady))
        // The check that the member exists comes first, and the check that it is a learner comes last.
        #expect(rejection(.promote(MemberID(1)), reach) == expected ?? .memberNotLearner)
        #expect(
            rejection(.promote(MemberID(1)), isStrict: false, reach)
                == (isInSync ? .memberNotLearner : .learnerNotReady))
        for isStrict in [true, false] {
            #expect(rejection(.promote(MemberID(77)), isStrict: isStrict, reach) == .memberNotFound)
        }
    }

    @Test func invalidChangesAreRejectedBeforeTheyAreProposed() throws {
        try fill(voters: 3, learners: 2)
        let reach = MemberReach(
            own: MemberID(1), steady: ids([2, 3]), connected: ids([2, 3]), isLearnerInSync: true)
        #expect(rejection(adding(isLearner: true), reach) == .tooManyLearners)
        #expect(rejection(adding(), reach) == nil)
        let again = ClusterMember(id: MemberID(2), peerURLs: [url(99)])
        #expect(rejection(.add(again), reach) == .memberExist)
        let taken = ClusterMember(id: MemberID(99), peerURLs: [url(2)])
        #expect(rejection(.add(taken), reach) == .peerURLExist)
        #expect(rejection(.update(MemberID(2), peerURLs: [url(3)]), reach) == .peerURLExist)
        #expect(rejection(.update(MemberID(77), peerURLs: [url(99)]), reach) == .memberNotFound)
        #expect(rejection(.update(MemberID(2), peerURLs: [url(99)]), reach) == nil)
        // An invalid URL would crash every etcd member.
        #expect(rejection(.update(MemberID(1), peerURLs: [Bytes(text: "zz")]), reach) == .memberBadURLs)
    }

    // MARK: Forcing a new cluster

    private func isAloneAfter(_ own: UInt64) throws -> Bool {
        for change in cluster.changesToBeAlone(MemberID(own), peerURLs: [url(own)]) { _ = try cluster.apply(change) }
        return cluster.isAlone(MemberID(own))
    }

    @Test(arguments: [1, 3, 11, 50] as [UInt64])
    func anyMemberCanBecomeTheOnlyOne(own: UInt64) throws {
        try fill(voters: 3, unstarted: [2], learners: 2)
        #expect(!cluster.isAlone(MemberID(own)))
        #expect(try isAloneAfter(own))
        #expect(cluster.changesToBeAlone(MemberID(own), peerURLs: []).isEmpty)
    }
}
