import HTTP2Filter
import Primitives

let second: UInt64 = 1_000_000_000

/// A filter whose client and backends are played by a test.
final class Harness {
    let context: FilterContext
    let filter: HTTP2Filter
    var now: UInt64 = 0
    private(set) var lentByteCount = 0

    init(servesHTTP: Bool = true, shakesHands: Bool = true, _ configure: (inout FilterSettings) -> Void = { _ in }) {
        var settings = FilterSettings()
        configure(&settings)
        context = FilterContext(settings: settings)
        filter = HTTP2Filter(context, servesHTTP: servesHTTP, now: 0)
        guard shakesHands else { return }
        send(HTTP2.preface + Frame.settings().bytes)
        context.clientOutput = []
    }

    /// Processes one batch.
    func receive(_ bytes: Bytes) -> HTTP2Filter.Progress { filter.receive(bytes.span, now: now) }

    /// Processes all batches.
    func send(_ bytes: Bytes) {
        var offset = 0
        while true {
            let progress = filter.receive(bytes.span.extracting(droppingFirst: offset), now: now)
            offset += progress.byteCount
            if progress.next != .batch { return }
        }
    }

    func send(_ frames: Frame...) { send(frames.flatMap(\.bytes)) }

    /// Sends a header block of any length.
    func send(block: Bytes, stream: UInt32) {
        var bytes: Bytes = []
        bytes.appendHeaders(block.span, stream: stream, endsStream: true)
        send(bytes)
    }

    /// Opens a stream, completes the handshake of its new backend, and discards the output.
    func connect(_ backend: Backend, stream: UInt32, ends: Bool = false) {
        send(.headers(stream, backend == .grpc ? call() : plainRequest(), ends: ends))
        forward(from: backend, .settings(), .acknowledgement)
        context[input: backend] = []
    }

    func forward(from backend: Backend, chunkByteCount: Int = 1 << 30, _ frames: Frame...) {
        let bytes = frames.flatMap(\.bytes)
        for start in stride(from: 0, to: bytes.count, by: chunkByteCount) {
            let chunk = bytes.span.extracting(droppingFirst: start).extracting(first: chunkByteCount)
            filter.forward(chunk, from: backend) {
                lentByteCount += $0.count
                context.clientOutput.append($0)
            }
        }
    }

    func takeOutput() -> [Frame] { Frame.parse(exchange(&context.clientOutput, with: [])) }

    func takeInput(_ backend: Backend) -> [Frame] { Frame.parse(exchange(&context[input: backend], with: [])) }
}
