import EtcdMessages
import Foundation
import Primitives
import Testing

/// A line of a transcript: a client's request to etcd 3.6.14 and the response.
struct TranscriptLine: Decodable {
    var rpc: String?
    var user: String?
    var metadata: [[String]]?
    var request: Data?
    var code: Int?
    var message: String?
    var response: Data?
    var sleep: Double?
    var stream: String?

    var requestBytes: Bytes { Bytes(request ?? Data()) }
    var responseBytes: Bytes { Bytes(response ?? Data()) }
}
