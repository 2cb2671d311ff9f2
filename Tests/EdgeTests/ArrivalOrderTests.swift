import Edge
import Testing

@Suite struct ArrivalOrderTests {
    @Test func aRepeatedNumberMovesToTheEnd() {
        var order = ArrivalOrder<String>()
        order.append("a", number: 1)
        order.append("b", number: 2)
        order.append("c", number: 1)
        order.remove(number: 7)
        #expect(order.count == 2 && order.oldest == "b")
        order.remove(number: 2)
        #expect(order.oldest == "c")
        order.remove(number: 1)
        #expect(order.count == 0 && order.oldest == nil)
    }

    @Test func theOrderSurvivesManyRemovalsBehindTheOldest() {
        var order = ArrivalOrder<UInt64>()
        for number in 0..<1000 as Range<UInt64> {
            order.append(number, number: number)
            if number % 100 != 0 { order.remove(number: number) }
        }
        for number in stride(from: 0 as UInt64, to: 1000, by: 100) {
            #expect(order.oldest == number)
            order.remove(number: number)
        }
        #expect(order.oldest == nil)
    }
}
