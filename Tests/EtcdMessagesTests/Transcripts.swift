import Foundation
import GoldenData
import Primitives

@testable import EtcdMessages

/// A line of a transcript: a client's request to etcd and the response.
struct TranscriptLine: Decodable {
    var rpc: String?
    var what: String?
    var request: Data?
    var requests: [Data]?
    var code: Int?
    var message: String?
    var response: Data?
    var responses: [Data]?
    var send: Data?
}

/// The transcripts in `Tests/Golden`.
enum Transcripts {
    static let names = ["auth", "bad", "kv", "lease", "maintenance", "txn", "watch"]

    static func lines(_ name: String) throws -> [TranscriptLine] {
        try Golden.transcript(name, of: TranscriptLine.self)
    }

    /// Returns the types of a method's request and response.
    static func types(of rpc: String) -> (request: any EtcdMessage.Type, response: any EtcdMessage.Type)? {
        guard let service = rpc.split(separator: "/").first, let method = rpc.split(separator: "/").last else {
            return nil
        }
        let renamed = [
            "Compact": "Compaction", "UserAdd": "AuthUserAdd", "Leader": "Leader", "Observe": "Leader",
        ]
        var name = renamed["\(method)"] ?? "\(method)"
        if service.hasSuffix(".Auth"), method.hasPrefix("User") || method.hasPrefix("Role") { name = "Auth\(method)" }
        let found = { (suffix: String) in allMessages.first { "\($0)" == name + suffix } }
        guard let request = found("Request"), let response = found("Response") else { return nil }
        return (request, response)
    }
}
