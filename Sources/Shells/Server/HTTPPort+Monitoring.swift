internal import HTTP
internal import HTTPMessages
internal import Replica

extension HTTPPort {
    /// Maximum number of waiting requests for the metrics, each of which takes a few milliseconds.
    private static let maxScrapeCount = 128

    /// Returns a port whose requests the loop's `MonitoringAPI` handles. Probes overtake the requests for the metrics.
    static func monitoring(
        _ routes: HTTPRouteTable<MonitoringRoute>, access: HTTPAccess? = nil, settings: HTTPServerSettings,
        mailbox: LoopMailbox
    ) -> HTTPPort {
        // Both kinds leave slots for `/livez`, even if their clients have disconnected.
        let scrapeCount = min(maxScrapeCount, max(1, settings.maxConnectionCount / 6))
        let readCount = max(1, settings.maxConnectionCount / 3)
        let scrapes = HTTPCallQueue(maxCount: scrapeCount) { mailbox.put(.monitoring($0)) }
        let reads = HTTPCallQueue(maxCount: readCount, maxActiveCount: readCount) { mailbox.put(.monitoring($0)) }
        return HTTPPort(routes, access: access) { call in
            switch routes.match(call.request) {
            case .route(.metrics): scrapes.append(call)
            case .route(let route) where route.needsQuorum(call.request.query): reads.append(call)
            default: mailbox.put(.monitoring(call))
            }
        }
    }
}
