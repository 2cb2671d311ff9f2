/// Chooses the endpoint for each new connection (etcd v3.6 `server/proxy/tcpproxy/userspace.go`, `pick`).
///
/// Endpoints without weights take turns. An endpoint that cannot be reached is inactive until a later attempt succeeds.
struct EndpointPicker {
    private let endpoints: [GatewayEndpoint]
    private var isActive: [Bool]
    private var turn = 0

    init(_ endpoints: [GatewayEndpoint]) {
        self.endpoints = endpoints
        isActive = endpoints.map { _ in true }
    }

    var inactive: [GatewayEndpoint] { zip(endpoints, isActive).filter { !$1 }.map(\.0) }

    mutating func setActive(_ endpoint: GatewayEndpoint, _ value: Bool) {
        for index in endpoints.indices where endpoints[index] == endpoint { isActive[index] = value }
    }

    /// Returns the endpoint for the next connection, nil if all are inactive.
    mutating func next(using generator: inout some RandomNumberGenerator) -> GatewayEndpoint? {
        let active = zip(endpoints, isActive).filter { $1 }.map(\.0)
        guard let priority = active.map(\.priority).min() else { return nil }
        let candidates = active.filter { $0.priority == priority }
        let total = candidates.reduce(0) { $0 + Int($1.weight) }
        let unweighted = candidates.filter { $0.weight == 0 }
        // If some endpoints have a weight, those without a weight get one percent of the connections.
        if total > 0, unweighted.isEmpty || Int.random(in: 0..<100, using: &generator) > 0 {
            var position = Int.random(in: 0..<total, using: &generator)
            return candidates.first { candidate in
                position -= Int(candidate.weight)
                return position < 0
            }
        }
        defer { turn += 1 }
        return unweighted[turn % unweighted.count]
    }
}
