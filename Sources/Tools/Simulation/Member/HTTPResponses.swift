internal import HTTPMessages
internal import Synchronization

/// Responses to other members or operators. `HTTPCall` requires that they can be added on any thread.
final class HTTPResponses: Sendable {
    private let responses = Mutex<[(number: UInt64, response: HTTPResponse)]>([])

    func add(_ number: UInt64, _ response: HTTPResponse) {
        responses.withLock { $0.append((number, response)) }
    }

    /// Removes and returns the response with this number.
    func take(_ number: UInt64) -> HTTPResponse? {
        responses.withLock { responses in
            responses.firstIndex { $0.number == number }.map { responses.remove(at: $0).response }
        }
    }

    func takeAll() -> [(number: UInt64, response: HTTPResponse)] {
        responses.withLock { responses in
            defer { responses = [] }
            return responses
        }
    }
}
