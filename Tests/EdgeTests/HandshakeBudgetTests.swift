import Testing

@testable import Edge

@Suite struct HandshakeBudgetTests {
    private static let ordinary = HandshakeBudget<UInt64>.ordinaryByteCount

    /// Records a handshake, and returns the handshakes that end because of it.
    private func update(
        _ budget: inout HandshakeBudget<UInt64>, _ number: UInt64, from network: UInt64 = 0, size: Int = 1
    ) -> [UInt64] {
        budget.update(number, number: number, from: network, byteCount: size * Self.ordinary)
        var ended: [UInt64] = []
        while let excess = budget.excess {
            budget.remove(number: excess)
            ended.append(excess)
        }
        return ended
    }

    @Test func progressDoesNotRenewAHandshake() {
        var budget = HandshakeBudget<UInt64>(maxCount: 2, maxByteCount: .max)
        #expect([0, 1, 0, 2].flatMap { update(&budget, $0) } == [0])
    }

    @Test func aFloodOfOrdinaryHandshakesDoesNotEndALargeOneOfAnotherNetwork() {
        var budget = HandshakeBudget<UInt64>(maxCount: 1000, maxByteCount: 100 * Self.ordinary)
        #expect(update(&budget, 0, from: 1, size: 10).isEmpty)
        #expect((1...200).flatMap { update(&budget, $0) } == Array(1...110))
    }

    @Test func aFloodOfLargeHandshakesDoesNotEndOrdinaryOnesOfItsNetwork() {
        var budget = HandshakeBudget<UInt64>(maxCount: 1000, maxByteCount: 100 * Self.ordinary)
        #expect((0..<50).flatMap { update(&budget, $0) }.isEmpty)
        #expect((50..<70).flatMap { update(&budget, $0, size: 10) } == Array(50..<65))
    }

    @Test func aHandshakeThatShrinksIsOrdinaryAgain() {
        var budget = HandshakeBudget<UInt64>(maxCount: 1000, maxByteCount: 10 * Self.ordinary)
        #expect(update(&budget, 0, size: 8) + update(&budget, 0) + update(&budget, 1, size: 5) == [])
        #expect(update(&budget, 2, size: 5) == [1])
    }
}
