import DNS
import Primitives

/// Looks up names with a generated configuration, at servers whose responses are damaged.
func fuzzDNS(_ choices: Choices, _ traffic: Traffic) {
    let lines = [
        "nameserver A", " nameserver B\r", "search x y.", "domain z", "options ndots:2 attempts:1", "options use-vc",
        "options rotate timeout:1 attempts:5", "options single-request no-aaaa", "hosts: files mdns [a=b] dns # c",
    ]
    let file = choices.damaged((0..<choices.below(5)).flatMap { _ in Bytes(text: choices.pick(lines) + "\n") })
    let sources = HostSources(file)
    precondition((1...2).contains(sources.order.count), "each source is tried once")
    let settings = ResolverSettings(file, hostName: "node.test", environment: [:]) { $0.utf8.count == 1 }
    let servers = FuzzNameServers(choices, traffic, settings)
    let resolver = StubResolver(settings, transport: servers)
    let name = choices.damaged(Bytes(text: choices.pick(["m", "m.test", "m.test."]))).text
    switch choices.below(3) {
    case 0:
        let addresses = try? resolver.addresses(of: name)
        precondition(addresses?.isEmpty != true && (addresses ?? []).allSatisfy { $0.count == 4 || $0.count == 16 })
        precondition(addresses != nil || !servers.hasResponded, "a valid response ends the lookup")
    case 1:
        let services = try? resolver.services(name)
        precondition(services?.isEmpty != true && (services != nil || !servers.hasResponded), "the same for services")
    default:
        let names = resolver.names(of: Bytes(repeating: choices.byte(), count: choices.pick([4, 16])))
        precondition(!names.isEmpty || !servers.hasResponded, "the same for names")
    }
}

private final class FuzzNameServers: NameTransport {
    private let choices: Choices
    private let traffic: Traffic
    private let settings: ResolverSettings
    /// Whether a server has sent an intact response with a record.
    private(set) var hasResponded = false

    init(_ choices: Choices, _ traffic: Traffic, _ settings: ResolverSettings) {
        (self.choices, self.traffic, self.settings) = (choices, traffic, settings)
    }

    func randomNumber() -> UInt32 { UInt32(choices.byte()) * 0x0101_0101 }

    func complete(_ queries: inout [Query], timeoutSeconds: Int) {
        for index in queries.indices {
            // Each server can receive a further request without EDNS(0), and each request is repeated over TCP.
            var remainingCount = 2 * settings.servers.count * (settings.attemptCount + 1)
            while let exchange = queries[index].exchange {
                remainingCount -= 1
                precondition(remainingCount >= 0 && settings.servers.contains(exchange.server), "exchanges are limited")
                traffic.byteCount += exchange.request.count
                if choices.isEmpty || !queries[index].receive(response(to: exchange)) { queries[index].fail(.timeout) }
            }
        }
    }

    private func response(to exchange: Query.Exchange) -> Bytes {
        let question = exchange.request.dropFirst(12).dropLast(exchange.request[11] == 1 ? 11 : 0)
        let type = question[question.endIndex - 3]
        let target: Bytes = choices.pick([[1, 0x61, 0], [1, 0x61, 0xC0, 12], [3, 0x61, 0x2E, 0x62, 0]])
        let data: Bytes =
            switch type {
            case 1: [10, 0, 0, 1]
            case 28: Bytes(repeating: 1, count: 16)
            case 33: [0, choices.byte(), 0, 1, 9, 76] + target
            default: target
            }
        let answer: Bytes = [0xC0, 12, 0, type, 0, 1, 0, 0, 0, 60, 0, UInt8(data.count)] + data
        let count = choices.oneIn(4) ? 0 : min(2000, choices.repetitions(ofByteCount: answer.count))
        let option: Bytes = choices.oneIn(4) ? [0, 0, 41, 4, 0, choices.byte() % 2, 0, 0, 0, 0, 0] : []
        let flags: Bytes = choices.oneIn(2) ? [choices.pick([0x81, 0x83, 0x85]), choices.byte()] : [0x81, 0x80]
        let counts: Bytes = [0, 1, UInt8(count >> 8), UInt8(count & 0xFF), 0, 0, 0, option.isEmpty ? 0 : 1]
        var intact = Bytes(exchange.request[..<2]) + flags + counts + question
        intact += Bytes(repeatElement(answer, count: count).joined()) + option
        let message = choices.damaged(intact)
        traffic.byteCount += message.count
        // A target with a pointer to a long name is too long.
        if message == intact, flags == [0x81, 0x80], count > 0, option.isEmpty, question.count < 250 {
            hasResponded = true
        }
        return message
    }
}
