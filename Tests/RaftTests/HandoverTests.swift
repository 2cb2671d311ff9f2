import Testing

/// Proposals that reach member 1 while it transfers its leadership to member 2.
@Suite struct HandoverTests {
    private let player = ScenarioPlayer()

    /// Starts the transfer, and runs further commands of `ScenarioTests`.
    private func play(maxByteCount: Int = 1000, _ commands: String...) throws {
        let start = ["bytes \(maxByteCount)", "members 1 2 3", "campaign 1", "stabilize", "transfer 1 2"]
        for command in start + commands + ["stabilize"] { _ = try player.play(command) }
    }

    /// The texts of the proposals in the log of member 3.
    private func proposals() throws -> [String] {
        try player.play("log 3").joined().matches(of: /"(\w+)"/).map { String($0.1) }
    }

    @Test func theSuccessorReceivesThemOnceAndInOrder() throws {
        try play("propose 2 a", "propose 3 b", "deliver Prop", "stabilize", "tick 1", "tick 2")
        #expect(try proposals() == ["a", "b"])
    }

    @Test func theyAreHeldDuringTheElection() throws {
        try play("propose 3 a", "deliver TimeoutNow", "deliver Vote", "deliver Prop")
        #expect(try proposals() == ["a"])
    }

    @Test func theyAreAppendedIfTheTransferFails() throws {
        try play("drop TimeoutNow", "propose 3 a", "deliver Prop", "cut 2", "tick 1 10")
        #expect(try proposals() == ["a"])
    }

    @Test func theirSizeIsLimited() throws {
        try play(maxByteCount: 200, "propose 3 a", "propose 3 b", "propose 3 c", "deliver Prop")
        #expect(try proposals() == ["a", "b"])
    }

    @Test(arguments: [(19, ["a"]), (20, [])])
    func theyAreDroppedAfterTwoElectionTimeouts(tickCount: Int, expected: [String]) throws {
        try play(
            "propose 3 a", "deliver Prop", "deliver TimeoutNow", "deliver Vote", "cut 1", "stabilize",
            "tick 1 \(tickCount)", "stabilize", "heal", "tick 2")
        #expect(try proposals() == expected)
    }
}
