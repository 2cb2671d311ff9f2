import Apply
import EtcdMessages
import HTTPMessages
import Primitives
import Replica
import Testing

/// JSON bodies, dates, and the header of a snapshot.
@Suite struct PeerReportTests {
    @Test func memberListsAreDecoded() {
        let members = [
            ClusterMember(id: MemberID(.max), name: Bytes(text: "a"), peerURLs: [Bytes(text: "http://a:1")]),
            ClusterMember(id: MemberID(7), peerURLs: [Bytes(text: "http://b:1")], isLearner: true),
        ]
        let body = PeerReports.members(members)
        #expect(
            body.text == #"[{"id":18446744073709551615,"peerURLs":["http://a:1"],"name":"a"},"#
                + #"{"id":7,"peerURLs":["http://b:1"],"isLearner":true}]"# + "\n")
        #expect(PeerReports.readMembers(body) == members)
        for bad in ["", "{}", "[1]", #"[{"id":"x"}]"#] { #expect(PeerReports.readMembers(Bytes(text: bad)) == nil) }
    }

    @Test func hashesAreDecoded() {
        var hash = KeyspaceHash()
        #expect(PeerReports.hash(hash).text == #"{"header":{}}"#)
        hash.headerRevision = 5
        hash.hash = .max
        hash.compactRevision = -1
        hash.hashRevision = 5
        let body = PeerReports.hash(hash)
        #expect(body.text == #"{"header":{"revision":5},"hash":4294967295,"compact_revision":-1,"hash_revision":5}"#)
        #expect(PeerReports.readHash(body) == hash)
        #expect(PeerReports.readHash(Bytes(text: #"{"hash":4294967296}"#)) == nil)
        #expect(PeerReports.readHash(Bytes(text: "[]")) == nil)
        #expect(PeerReports.hashRequest(revision: 3).text == #"{"revision":3}"#)
        #expect(PeerReports.hashRequest(revision: 0).text == "{}")
    }

    @Test func hashRequestsAreDecoded() {
        for (body, revision) in [
            (#"{"revision":7}"#, 7), ("{}", 0), ("null", 0), (#"{"revision":null}"#, 0), ("7", nil), ("", nil),
            (#"{"revision":"7"}"#, nil),
        ] as [(String, Int64?)] {
            #expect(PeerReports.readHashRequest(Bytes(text: body)) == revision, "\(body)")
        }
    }

    @Test func datesOfProbingReportsAreParsed() {
        let report = ProbingReport(unixNanoseconds: 1_700_000_000_120_000_000)
        #expect(report.body.text == #"{"OK":true,"Now":"2023-11-14T22:13:20.12Z"}"# + "\n")
        #expect(ProbingReport(report.body) == report)
        let cases: [(String, Int64?)] = [
            ("2023-11-14T22:13:20Z", 1_700_000_000_000_000_000),
            ("2023-11-15T00:13:20.000000001+02:00", 1_700_000_000_000_000_001),
            ("2023-11-14T16:43:20.5-05:30", 1_700_000_000_500_000_000), ("1969-12-31T23:59:59.5Z", -500_000_000),
            ("2000-02-29T00:00:00Z", 951_782_400_000_000_000), ("2023-11-14T22:13:20", nil),
            ("2023-11-14T22:13:20.Z", nil), ("2023-13-14T22:13:20Z", nil), ("9999-12-31T23:59:59Z", nil), ("", nil),
        ]
        for (text, nanoseconds) in cases {
            let body = Bytes(text: #"{"OK":true,"Now":"\#(text)"}"#)
            #expect(ProbingReport(body)?.unixNanoseconds == nanoseconds, "\(text)")
        }
        #expect(ProbingReport(Bytes(text: #"{"OK":false,"Now":"2023-11-14T22:13:20Z"}"#)) == nil)
        #expect(ProbingReport(ProbingReport(unixNanoseconds: -500_000_000).body)?.unixNanoseconds == -500_000_000)
    }

    @Test func endpointsAreUsedInRotation() {
        var endpoints = PeerEndpoints(["http://a:1", "zz", "http://b:1"].map { Bytes(text: $0) })
        guard let first = endpoints.current else { return #expect(Bool(false)) }
        endpoints.failed(first)
        #expect(endpoints.current?.authority == "b:1")
        endpoints.failed(first)
        #expect(endpoints.current?.authority == "b:1", "the current endpoint has not failed")
        if let second = endpoints.current { endpoints.failed(second) }
        #expect(endpoints.current == first)
        #expect(PeerEndpoints([]).current == nil)
    }

    // MARK: Snapshots

    private func snapshot(index: UInt64 = 5, type: RaftMessageType = .snap) -> RaftMessage {
        var message = RaftMessage()
        message.type = type
        message.from = 1
        message.to = 2
        var snapshot = RaftSnapshot()
        snapshot.data = Bytes(text: "{}")
        snapshot.metadata.index = index
        message.snapshot = snapshot
        return message
    }

    @Test(arguments: [1, 3, 4096])
    func snapshotHeadersAreDecoded(chunks: Int) throws {
        let file = Bytes(repeating: 9, count: 50)
        let body = SnapshotBodyDecoder.head(snapshot()) + file
        var decoder = SnapshotBodyDecoder(MessageDecoder())
        var rest: Bytes = []
        for start in stride(from: 0, to: body.count, by: chunks) {
            let chunk = Bytes(body[start..<min(start + chunks, body.count)])
            rest += chunk[try decoder.take(chunk.span.bytes)...]
        }
        try decoder.end()
        #expect(decoder.message == snapshot() && rest == file)
    }

    @Test func invalidSnapshotsAreRejected() throws {
        func read(_ body: Bytes) -> String {
            var decoder = SnapshotBodyDecoder(MessageDecoder())
            do throws(PeerProtocolError) {
                _ = try decoder.take(body.span.bytes)
                try decoder.end()
            } catch {
                return "\(error)"
            }
            return ""
        }
        #expect(read([]) == "EOF")
        #expect(read([0, 0]) == "unexpected EOF")
        #expect(read(Bytes(bigEndian: 5)) == "EOF")
        #expect(read(Bytes(bigEndian: 5) + [1]) == "unexpected EOF")
        #expect(read(Bytes(bigEndian: .max)) == "rafthttp: error limit exceeded")
        #expect(read(Bytes(bigEndian: 1) + [0x08]) == "unexpected EOF")
        #expect(read(SnapshotBodyDecoder.head(snapshot(type: .app))) == "wrong raft message type")
        #expect(read(SnapshotBodyDecoder.head(snapshot(index: 0))) == "wrong raft message type")
    }
}
