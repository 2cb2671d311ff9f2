import EtcdMessages
import GRPCCore
import Node
import Primitives
import Raft
import Synchronization
import Testing

@testable import ClientAPI

@Suite struct AuditTests {
    private final class Records: Sendable {
        let lines = Mutex<[String]>([])
        let acceptsRequests = Mutex(true)

        var settings: EtcdServicesSettings {
            var settings = EtcdServicesSettings()
            settings.audit = AuditOutput { [self] record in
                lines.withLock { $0.append(record.line(time: "T").text) }
            } acceptsRequests: { [self] in
                acceptsRequests.withLock { $0 }
            }
            return settings
        }

        /// Removes and returns the lines, without the common beginning.
        func take() -> [String] {
            lines.withLock { lines in
                defer { lines = [] }
                return lines.map {
                    $0.replacing(#"{"ts":"T","method":"/etcdserverpb."#, with: "").replacing("\n", with: "")
                }
            }
        }
    }

    private let records = Records()

    private func put(_ key: Bytes, lease: Int64 = 0) -> PutRequest {
        var put = PutRequest()
        put.key = key
        put.value = Bytes(text: "secret")
        put.lease = lease
        return put
    }

    @Test func requestsAreRecordedWithTheirUserAndResult() throws {
        try TestMember.with(services: records.settings) { member in
            try member.enableAuthentication()
            let owner = try member.metadata(of: "owner")
            let lines = records.take()
            #expect(
                lines.first
                    == #"Auth/UserAdd","remote":"127.0.0.1:49152","target_user":"root","code":"ok","revision":1}"#)
            #expect(
                lines.last
                    == #"Auth/Authenticate","remote":"127.0.0.1:49152","target_user":"owner","code":"ok","revision":1}"#
            )
            #expect(!lines.joined().contains("password"))

            #expect(try member.error("KV/Put", put(Bytes(text: "key")), owner) == nil)
            #expect(try member.error("KV/Put", put(Bytes(text: "other")), owner) == .permissionDenied)
            #expect(try member.error("KV/Put", put([0xff]), []) == .userEmpty)
            #expect(
                records.take() == [
                    #"KV/Put","remote":"127.0.0.1:49152","user":"owner","keys":[{"key":"key","access":"write"}],"code":"ok","revision":2}"#,
                    #"KV/Put","remote":"127.0.0.1:49152","user":"owner","keys":[{"key":"other","access":"write"}],"code":"permissionDenied","error":"etcdserver: permission denied"}"#,
                    #"KV/Put","remote":"127.0.0.1:49152","keys":[{"key_base64":"/w==","access":"write"}],"code":"invalidArgument","error":"etcdserver: user name is empty"}"#,
                ])
        }
    }

    /// The user is unknown until the member applies the entry that creates the token. A large request is not decoded
    /// before that.
    @Test(arguments: [1, CallLimits.maxUncheckedByteCount])
    func aRequestThatArrivesBeforeItsTokenIsRecordedWithItsKeysAndUser(valueByteCount: Int) throws {
        try TestMember.with(services: records.settings) { member in
            try member.enableAuthentication()
            var request = put(Bytes(text: "key"))
            request.value = Bytes(repeating: 0, count: valueByteCount)
            let call = member.client.startUnary(
                "/etcdserverpb.KV/Put", message: request.encoded(),
                metadata: [GRPCMetadataEntry("token", "early.\(member.node.state.raft.log.appliedIndex.rawValue)")])
            member.runUntilIdle()
            var entry = InternalAuthenticateRequest()
            (entry.name, entry.simpleToken) = (Bytes(text: "owner"), Bytes(text: "early"))
            member.node.proposals.propose(Proposal(.authenticate, entry), RequestToken(.lock, 1))
            _ = try member.result(of: call).get()
            let line = try #require(records.take().last)
            #expect(line.contains(#""keys":[{"key":"key","access":"write"}],"user":"owner","code":"ok""#))
        }
    }

    @Test func theLargeTransactionOfAStrangerIsNotExamined() throws {
        try TestMember.with(services: records.settings) { member in
            try member.enableAuthentication()
            let owner = try member.metadata(of: "owner")
            var (request, operation, txn) = (put(Bytes(text: "key")), RequestOp(), TxnRequest())
            request.value = Bytes(repeating: 0, count: 1024)
            operation.request = .put(request)
            txn.success = [operation]
            _ = records.take()
            #expect(try member.error("KV/Txn", txn, []) == .userEmpty && member.error("KV/Txn", txn, owner) == nil)
            #expect(records.take().map { $0.contains(#""keys":[{"key":"key","access":"write"}]"#) } == [false, true])
        }
    }

    @Test func nestedOperationsAndLongKeysAreRecorded() throws {
        try TestMember.with(services: records.settings) { member in
            var operation = RequestOp()
            operation.request = .put(put(Bytes(repeating: 120, count: 5000), lease: 7))
            var inner = TxnRequest()
            inner.failure = [operation]
            operation.request = .txn(inner)
            var txn = TxnRequest()
            txn.success = [operation]
            _ = try member.error("KV/Txn", txn)
            let line = try #require(records.take().first)
            #expect(line.contains(#"x","key_bytes":5000,"access":"write"},{"lease":7,"access":"write"}]"#))
            #expect(line.count < 1500 && !line.contains("secret"))
        }
    }

    @Test func watchesAreRecordedWhenTheyAreCreated() throws {
        try TestMember.with(services: records.settings) { member in
            try member.enableAuthentication()
            let metadata = try member.metadata(of: "reader")
            _ = records.take()
            let call = member.client.openStream("/etcdserverpb.Watch/Watch", metadata: metadata)
            for key in ["key", "other"] {
                var create = WatchCreateRequest()
                create.key = Bytes(text: key)
                var request = WatchRequest()
                request.requestUnion = .create(create)
                member.client.send(call, message: request.encoded())
                _ = try member.nextMessage(of: call)
            }
            let lines = records.take()
            #expect(lines.count == 2 && lines.allSatisfy { $0.contains(#""user":"reader""#) })
            #expect(lines.first?.contains(#""code":"ok""#) == true)
            #expect(lines.last?.contains(#""code":"permissionDenied""#) == true)
        }
    }

    /// These methods check the permission after the request has arrived. Both requests have their key in field 1.
    @Test(arguments: ["/etcdserverpb.KV/RangeStream", "/v3electionpb.Election/Observe"])
    func aServerStreamIsRecordedWithItsFirstMessageOrItsError(path: String) throws {
        try TestMember.with(services: records.settings) { member in
            try member.put("k/1")
            try member.enableAuthentication()
            let (reader, stranger) = (try member.metadata(of: "reader"), try member.metadata(of: "stranger"))
            var request = RangeRequest()
            request.key = Bytes(text: "k")
            _ = records.take()
            _ = try member.end(
                of: member.client.startServerStream(path, message: request.encoded(), metadata: stranger))
            #expect(records.take().map { $0.contains(#""code":"ok""#) } == [false])
            let call = member.client.startServerStream(path, message: request.encoded(), metadata: reader)
            _ = try member.nextMessage(of: call)
            #expect(records.take().map { $0.contains(#""code":"ok""#) } == [true])
            member.client.cancel(call)
            member.runUntilIdle()
            #expect(records.take().isEmpty)
        }
    }

    @Test(arguments: [EtcdMethod.rangeStream, .observe, .snapshot])
    func aServerStreamIsRecordedIfItEndsBeforeItsTokenIsKnown(method: EtcdMethod) throws {
        try TestMember.with(services: records.settings) { member in
            try member.enableAuthentication()
            _ = records.take()
            let call = member.client.startServerStream(
                method.path, message: [], metadata: [GRPCMetadataEntry("token", "invented.99999999")])
            member.runUntilIdle()
            member.client.cancel(call)
            member.runUntilIdle()
            #expect(records.take().map { $0.contains(#""code":"canceled""#) } == [true])
        }
    }

    @Test func requestsAreRejectedWhileTheLogCannotBeWritten() throws {
        try TestMember.with(services: records.settings) { member in
            try member.put("a")
            records.acceptsRequests.withLock { $0 = false }
            #expect(try member.error("KV/Put", put([97])) == AuditTrail.unavailable)
            let call = member.client.startServerStream("/etcdserverpb.Maintenance/Snapshot", message: [])
            #expect(try member.end(of: call).error == AuditTrail.unavailable)
            records.acceptsRequests.withLock { $0 = true }
            #expect(try member.error("KV/Put", put([97])) == nil)
            #expect(records.take().count == 2)
        }
    }

    /// The request may be executed although its client receives no response.
    @Test func canceledCallsAreRecorded() throws {
        try TestMember.with(services: records.settings) { member in
            member.isLogStalled = true
            let call = member.client.startUnary("/etcdserverpb.KV/Put", message: put([97]).encoded())
            member.runUntilIdle()
            member.client.cancel(call)
            member.runUntilIdle()
            #expect(records.take().last?.contains(#""code":"canceled""#) == true)
            member.isLogStalled = false
            member.runUntilIdle()
            #expect(records.take().isEmpty)
        }
    }

    @Test func changesOfMembersAndRolesNameTheirTargets() throws {
        try TestMember.with(services: records.settings) { member in
            var update = MemberUpdateRequest()
            (update.id, update.peerURLs) = (0xab, [Bytes(text: "http://a:1")])
            _ = try member.error("Cluster/MemberUpdate", update)
            var revoke = AuthRoleRevokePermissionRequest()
            (revoke.role, revoke.key) = (Bytes(text: "role"), Bytes(text: "key"))
            _ = try member.error("Auth/RoleRevokePermission", revoke)
            let lines = records.take()
            try #require(lines.count == 2)
            #expect(lines[0].contains(#""member":"ab","peer_url":"http://a:1""#))
            #expect(lines[1].contains(#""target_role":"role""#) && lines[1].contains(#""key":"key""#))
        }
    }

    @Test func theKeysOfALargeTransactionAreCounted() throws {
        try TestMember.with(services: records.settings) { member in
            var txn = TxnRequest()
            txn.success = (0..<8).map { outer in
                var (inner, operation) = (TxnRequest(), RequestOp())
                for number in 0..<40 as Range<UInt8> {
                    operation.request = .put(put([UInt8(outer), number]))
                    inner.success.append(operation)
                }
                operation.request = .txn(inner)
                return operation
            }
            _ = try member.error("KV/Txn", txn)
            #expect(records.take().first?.contains(#""omitted_keys":20,"#) == true)
        }
    }
}
