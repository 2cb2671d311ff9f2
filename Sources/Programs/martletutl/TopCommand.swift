internal import ArgumentParser
internal import Configuration
internal import EtcdMessages
internal import Primitives

struct TopCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "top", abstract: "Prints the largest or busiest prefixes of a running member.")

    enum Order: String, CaseIterable, ExpressibleByArgument {
        case bytes, keys, revisions, writes
    }

    @Argument(help: "The prefix of the keys to examine. (default: all keys)")
    var prefix = ""

    @Option(help: "The number of further parts of a prefix. A part ends with a slash.")
    var depth: UInt32 = 1

    @Option(help: "The maximum number of prefixes.")
    var limit: UInt32 = 20

    @Option(help: "The order of the prefixes.")
    var sort = Order.bytes

    @OptionGroup var client: ClientOptions
    @OptionGroup var global: GlobalOptions

    func run() throws {
        var request = PrefixesRequest()
        (request.prefix, request.depth, request.limit) = (Bytes(text: prefix), depth, limit)
        request.order = [.keys: .keys, .revisions: .revisions, .writes: .writes][sort] ?? .bytes
        let response: PrefixesResponse = try client.call("/martletpb.Statistics/Prefixes", request, at: client.urls)
        func row(_ name: String, _ usage: PrefixUsage) -> ResultRow {
            ResultRow(fields: [
                .init("prefix", .string(text: name)), .init("keys", .number(usage.keys)),
                .init("size", .number(usage.liveBytes), text: GoText.size(Int(usage.liveBytes))),
                .init("revisions", .number(usage.revisions)),
                .init("with_history", .number(usage.totalBytes), text: GoText.size(Int(usage.totalBytes))),
                .init("writes_per_minute", .number(usage.recentWrites &* 60_000 / max(1, response.recentMilliseconds))),
            ])
        }
        let rows = response.prefixes.map { row(PercentEncoding.printable($0.prefix), $0) }
        try (rows + [row("total", response.total ?? PrefixUsage())]).write(global.format)
        if response.incomplete {
            ConsoleLog.warn("only the total includes all keys; choose a longer prefix or a lower depth")
        }
    }
}
