internal import HTTP
internal import HTTPMessages
internal import MonitoringAPI

extension HTTPPort {
    /// Maximum number of waiting requests for the metrics, each of which takes a few milliseconds.
    private static let maxScrapeCount = 128

    /// Returns a port whose requests the loop's `MonitoringAPI` handles. Probes overtake the requests for the metrics.
    static func monitoring(
        _ routes: HTTPRouteTable<MonitoringRoute>, access: HTTPAccess? = nil, settings: HTTPServerSettings,
        mailbox: LoopMailbox
    ) -> HTTPPort {
        // With HTTP/2, a waiting request can hold two slots. Probes need some, too.
        let maxCount = min(maxScrapeCount, max(1, settings.maxConnectionCount / 4))
        let scrapes = HTTPCallQueue(maxCount: maxCount) { mailbox.put(.monitoring($0)) }
        return HTTPPort(routes, access: access) { call in
            if case .route(.metrics) = routes.match(call.request) {
                scrapes.append(call)
            } else {
                mailbox.put(.monitoring(call))
            }
        }
    }
}
