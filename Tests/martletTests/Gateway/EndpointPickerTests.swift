import Testing

@testable import martlet

@Suite struct EndpointPickerTests {
    private func endpoint(_ port: UInt16, priority: UInt16 = 0, weight: UInt16 = 0) -> GatewayEndpoint {
        GatewayEndpoint(host: "a", port: port, priority: priority, weight: weight)
    }

    private func ports(_ picker: inout EndpointPicker, _ count: Int) -> [UInt16] {
        var generator = SystemRandomNumberGenerator()
        return (0..<count).compactMap { _ in picker.next(using: &generator)?.port }
    }

    @Test func activeEndpointsTakeTurns() {
        var picker = EndpointPicker([endpoint(1), endpoint(2), endpoint(3)])
        #expect(ports(&picker, 4) == [1, 2, 3, 1])
        picker.setActive(endpoint(2), false)
        #expect(Set(ports(&picker, 4)) == [1, 3] && picker.inactive == [endpoint(2)])
        picker.setActive(endpoint(1), false)
        picker.setActive(endpoint(3), false)
        #expect(ports(&picker, 2).isEmpty)
        picker.setActive(endpoint(2), true)
        #expect(ports(&picker, 2) == [2, 2])
    }

    @Test func endpointsWithTheLowestPriorityArePreferred() {
        var picker = EndpointPicker([endpoint(1, priority: 5), endpoint(2, priority: 1), endpoint(3, priority: 1)])
        #expect(Set(ports(&picker, 10)) == [2, 3])
        picker.setActive(endpoint(2, priority: 1), false)
        picker.setActive(endpoint(3, priority: 1), false)
        #expect(ports(&picker, 2) == [1, 1])
    }

    @Test func weightsAreSharesOfTheConnections() {
        var picker = EndpointPicker([endpoint(1, weight: 30), endpoint(2, weight: 10), endpoint(3)])
        let picked = ports(&picker, 4000)
        let counts = (1...3).map { port in picked.count { $0 == port } }
        #expect(picked.count == 4000 && (2700...3300).contains(counts[0]) && (750...1250).contains(counts[1]))
        #expect(counts[2] < 120)
    }
}
