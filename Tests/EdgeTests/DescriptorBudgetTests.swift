import Testing

@testable import Edge

@Suite struct DescriptorBudgetTests {
    @Test(arguments: [
        (DescriptorBudget.Kind.clients, 1024, 874), (.probes, 1024, 924), (.peers, 1024, 974),
        (.clients, 65_536, 61_440), (.clients, 151, 1),
    ])
    func descriptorsAreReserved(kind: DescriptorBudget.Kind, limit: Int32, firstReserved: Int32) throws {
        let budget = try DescriptorBudget(kind, limit: limit)
        #expect(budget.admit(firstReserved - 1))
        #expect(!budget.admit(firstReserved))
    }

    @Test func peersAndProbesHaveAShare() throws {
        #expect(try DescriptorBudget(.peers, limit: 1024).measureRoom() == 512)
        let budget = try DescriptorBudget(.probes, limit: 1024)
        #expect(!budget.admit(1023))
        #expect((0..<200).count { _ in budget.admit(0) } == 128)
        budget.release()
        #expect(budget.measureRoom() == 1)
    }

    @Test func aLowLimitIsAnError() {
        #expect(throws: NetworkError.descriptorLimitTooLow(150)) { try DescriptorBudget(.clients, limit: 150) }
    }

    @Test func pairsCountInTheBudgetOfTheirClient() throws {
        let budget = try DescriptorBudget.withRoom(for: 4)
        let port = try TestPort(budget: budget)
        let client = try port.connect()
        let server = try port.accept(client)
        let (near, far) = try #require(Connection.pair(for: server.connection))
        #expect(far.origin.peer == server.connection.origin.peer)
        #expect(budget.measureRoom() == 1)
        #expect(Connection.pair(for: server.connection) == nil)
        #expect(budget.measureRoom() == 1)
        for connection in [near, near, far, server.connection] { connection.close() }
        #expect(budget.measureRoom() == 4)
    }
}
