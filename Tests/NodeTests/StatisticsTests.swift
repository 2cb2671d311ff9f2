import Auth
import EtcdMessages
import Node
import Primitives
import Testing

@Suite struct StatisticsTests {
    private func request(at member: TestMember) throws(EtcdError) -> RequestToken {
        let token = member.token()
        try member.node.statistics.prefixes(PrefixesRequest(), from: .anonymous, token)
        member.pump()
        return token
    }

    @Test func requestsWaitWithoutASnapshotOfTheIndex() throws {
        let member = try TestMember.ready()
        let tokens = try (0..<16).map { _ in try request(at: member) }
        #expect(member.readJobs.count == 1)
        #expect(throws: EtcdError.overloaded) { try member.reply(to: request(at: member))?.get() }
        member.node.cancel(tokens[1])
        let delayed = exchange(&member.readJobs, with: [])
        member.put("a/b", [1])
        member.settle()
        member.readJobs = delayed
        member.settle()
        let counts = try tokens.map { token in
            try member.reply(to: token).map { try PrefixesResponse(decoding: $0.get().body).prefixes.count }
        }
        #expect(counts == [0, nil] + Array(repeating: 1, count: 14))
    }

    @Test func clientsTakeTurns() throws {
        let member = try TestMember.ready()
        let greedy = try (0..<16).map { _ in try request(at: member) }
        member.node.nameClients { greedy.contains($0) ? "" : "modest" }
        let modest = try request(at: member)
        for _ in 0..<3 { member.runReader() }
        #expect(member.hasResponse(modest) && greedy.count(where: member.hasResponse) == 2)
    }
}
