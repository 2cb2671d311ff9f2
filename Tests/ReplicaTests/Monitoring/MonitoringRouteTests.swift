import HTTPMessages
import Testing

@testable import Replica

@Suite struct MonitoringRouteTests {
    private func match(
        _ target: String, method: String = "GET", _ table: HTTPRouteTable<MonitoringRoute> = MonitoringRoutes.all
    ) throws -> MonitoringRoute? {
        switch table.match(try #require(HTTPRequest(method: method, target: target))) {
        case .route(let route): return route
        case .response(let response):
            #expect(response == .notFound || response == .methodNotAllowed(allowed: "GET"))
            return nil
        }
    }

    private func isNotFound(_ target: String, method: String) throws -> Bool {
        let request = try #require(HTTPRequest(method: method, target: target))
        guard case .response(let response) = MonitoringRoutes.all.match(request) else { return false }
        return response == .notFound
    }

    @Test func everyEndpointHasAPath() throws {
        #expect(try match("/version?x=1") == .version)
        #expect(try match("/debug/vars") == .variables)
        #expect(try match("/health?serializable=true") == .health)
        #expect(try match("/livez") == .allChecks(of: .live))
        #expect(try match("/readyz?verbose=") == .allChecks(of: .ready))
        #expect(try match("/livez/serializable_read") == .oneCheck(.serializableRead, of: .live))
        for check in HealthProbe.ready.checks {
            #expect(try match("/readyz/\(check.rawValue)") == .oneCheck(check, of: .ready))
        }
    }

    @Test func otherPathsAreNotFound() throws {
        for target in [
            "/", "/version/", "/Version", "/health/x", "/livez/", "/livez/linearizable_read",
            "/livez/non_learner", "/readyz/nonsense", "/readyz/serializable_read/", "/v3/kv/range", "/metrics/",
            "/debug/vars/", "/debug", "/v2/keys",
        ] {
            #expect(try isNotFound(target, method: "GET"), "\(target)")
            #expect(try isNotFound(target, method: "POST"), "\(target)")
        }
    }

    @Test func onlyMetricsAcceptAllMethods() throws {
        for method in ["GET", "HEAD", "POST"] { #expect(try match("/metrics", method: method) == .metrics) }
        for target in ["/version", "/health", "/livez", "/readyz/non_learner"] {
            for method in ["POST", "PUT", "DELETE", "HEAD", "PATCH", "get"] {
                #expect(try match(target, method: method) == nil, "\(method) \(target)")
                #expect(try !isNotFound(target, method: method))
            }
        }
    }

    @Test func theMetricsPortServesOnlyProbes() throws {
        for target in ["/version", "/debug/vars"] { #expect(try match(target, MonitoringRoutes.probes) == nil) }
        for target in ["/health", "/metrics", "/livez", "/readyz/non_learner"] {
            #expect(try match(target, MonitoringRoutes.probes) != nil, "\(target)")
        }
    }

    @Test(arguments: [
        ("/health", true), ("/health?serializable=true", false), ("/readyz", true), ("/livez", false),
        ("/readyz/linearizable_read", true), ("/readyz/serializable_read", false), ("/metrics", false),
    ])
    func onlyLinearizableReadsNeedAQuorum(target: String, needsQuorum: Bool) throws {
        let request = try #require(HTTPRequest(method: "GET", target: target))
        #expect(try match(target)?.needsQuorum(request.query) == needsQuorum)
    }
}
