package import EtcdMessages
package import Primitives

/// The requests and responses of the clients of a cluster, which `LinearizabilityChecker` checks.
/// docs/internals/histories.md describes the format of a recorded history.
package struct History: Equatable, Sendable {
    /// The revision before the first operation. A new store has revision 1.
    package var startRevision: Int64 = 1
    /// The keys at `startRevision`, sorted.
    package var startRecords: [KeyValue] = []
    /// The operations in any order. They must include all writes of keys.
    package var operations: [HistoryOperation] = []
    package var watches: [RecordedWatch] = []

    package init() {}
}

/// The responses to one watch, in order.
package struct RecordedWatch: Equatable, Sendable {
    /// A response, with the time at which it was received if known.
    package struct Response: Equatable, Sendable {
        package var response: WatchResponse
        package var time: UInt64?

        package init(_ response: WatchResponse, at time: UInt64? = nil) {
            self.response = response
            self.time = time
        }
    }

    /// Number of the watch, only for messages.
    package var number: Int
    package var request: WatchCreateRequest
    package var responses: [Response] = []
    /// The client must have received all events up to this revision; nil if this is not known.
    package var completeRevision: Int64?

    package init(number: Int, request: WatchCreateRequest) {
        self.number = number
        self.request = request
    }
}

extension History {
    /// The history in the file format of docs/internals/histories.md.
    package var recorded: Bytes {
        var lines = Bytes()
        if startRevision > 1 || !startRecords.isEmpty {
            var response = RangeResponse()
            var header = ResponseHeader()
            header.revision = startRevision
            response.header = header
            response.kvs = startRecords
            response.count = Int64(startRecords.count)
            lines.append(line: [JSONMember("start", .hexadecimal(response.encoded()))])
        }
        for operation in operations { lines.append(line: operation.fields) }
        for watch in watches {
            let number = JSONMember("watch", .number(watch.number))
            lines.append(line: [number, JSONMember("request", .hexadecimal(watch.request.encoded()))])
            for received in watch.responses {
                var fields = [number, JSONMember("response", .hexadecimal(received.response.encoded()))]
                if let time = received.time { fields.append(JSONMember("time", .number(time))) }
                lines.append(line: fields)
            }
            if let complete = watch.completeRevision {
                lines.append(line: [number, JSONMember("complete", .number(complete))])
            }
        }
        return lines
    }
}

extension HistoryOperation {
    fileprivate var fields: [JSONMember] {
        let (name, message) = request.encoded
        var fields = [
            JSONMember("client", .number(client)), JSONMember("op", .string(text: name)),
            JSONMember("call", .number(call)), JSONMember("request", .hexadecimal(message)),
        ]
        switch outcome {
        case .completed(let response, let time):
            fields.append(JSONMember("return", .number(time)))
            fields.append(JSONMember("response", .hexadecimal(response.encoded)))
        case .unknown: fields.append(JSONMember("outcome", .string(text: "unknown")))
        case .failed: fields.append(JSONMember("outcome", .string(text: "failed")))
        }
        return fields
    }
}

extension JSONValue {
    fileprivate static func hexadecimal(_ bytes: Bytes) -> JSONValue {
        let digits = Bytes("0123456789abcdef".utf8)
        var text = Bytes()
        text.reserveCapacity(2 * bytes.count)
        for byte in bytes {
            text.append(digits[Int(byte >> 4)])
            text.append(digits[Int(byte & 15)])
        }
        return .string(text)
    }
}

extension Array where Element == UInt8 {
    fileprivate mutating func append(line fields: [JSONMember]) {
        self += JSONValue.object(fields).encoded()
        append(UInt8(ascii: "\n"))
    }
}
