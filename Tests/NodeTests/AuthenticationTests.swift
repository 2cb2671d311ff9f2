import Apply
import Auth
import EtcdMessages
import Primitives
import Raft
import Testing

@testable import Node

/// Requests of clients and of the member itself while authentication is enabled.
@Suite struct AuthenticationTests {
    private func withAuthentication(_ body: (TestMember) throws -> Void) throws {
        let member = try TestMember.ready()
        member.put("a")
        member.settle()
        try KnownBugTests.addUsers(to: member.node.applier.auth)
        try member.node.applier.auth.enable()
        try body(member)
        member.close()
    }

    @Test func requestsWithoutAUserAreRejected() throws {
        try withAuthentication { member in
            let requests = [member.put("a"), member.range("a"), member.range("a", serializable: true)]
            member.settle()
            for request in requests { #expect(member.reply(to: request) == .failure(.userEmpty)) }
            #expect(member.stops.isEmpty)
        }
    }

    @Test func aLaggingFollowerAddsAUserAfterAuthenticationIsDisabled() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        for member in cluster.up {
            try KnownBugTests.addUsers(to: member.node.applier.auth)
            try member.node.applier.auth.enable()
        }
        let (leader, follower) = (try cluster.theLeader(), try cluster.followers()[0])
        func addUser() -> Result<EncodedResponse, EtcdError>? {
            var request = AuthUserAddRequest()
            (request.name, request.options) = (Bytes(text: "new"), UserAddOptions())
            request.options?.noPassword = true
            let token = follower.token()
            follower.node.users.add(request, from: .anonymous, token)
            cluster.advance(milliseconds: 700)
            return follower.reply(to: token)
        }
        #expect(addUser() == .failure(.userEmpty))
        cluster.isolate(follower)
        leader.node.proposals.propose(Proposal(.authDisable, AuthDisableRequest())) { _ in }
        leader.pump()
        cluster.settle()
        cluster.heal()
        _ = try #require(addUser()).get()
    }

    /// Another member can sign a token after a change that this member has not applied yet.
    @Test func aReadWithATokenOfALaterAuthRevisionIsRejected() throws {
        try withAuthentication { member in
            func read(at revision: UInt64) -> Result<EncodedResponse, EtcdError>? {
                var request = RangeRequest()
                (request.key, request.serializable) = (Bytes(text: "a"), true)
                let token = member.token()
                member.node.reads.range(request, from: .user(AuthStore.root, authRevision: revision), token)
                member.pump()
                return member.reply(to: token)
            }
            let revision = member.node.applier.auth.revision
            let response = try #require(read(at: revision)).get()
            #expect(response.revision == 2)
            #expect(read(at: revision + 1) == .failure(.authOldRevision))
        }
    }

    /// Before etcd 3.5.3, a token ends with the index of its entry. Later releases use the index before it.
    @Test(arguments: [("3.5.2", 0), ("3.5.3", 1)] as [(String, UInt64)])
    func aTokenHasTheFormOfTheOldestMember(version: String, lag: UInt64) throws {
        var settings = TestCluster.settings
        settings.etcdVersion = .etcd35
        let cluster = try TestCluster.ready(settings: settings)
        defer { cluster.close() }
        let leader = try cluster.theLeader()
        for id in cluster.ids { cluster.versions[id] = "3.5.21" }
        cluster.versions[try cluster.followers()[0].node.memberID] = version
        var (user, request) = (AuthUserAddRequest(), AuthenticateRequest())
        (user.name, user.password) = (Bytes(text: "new"), Bytes(text: "password"))
        (request.name, request.password) = (user.name, user.password)
        leader.node.users.add(user, from: .anonymous, leader.token())
        cluster.advance(milliseconds: 100)
        for member in cluster.up {
            try KnownBugTests.addUsers(to: member.node.applier.auth)
            try member.node.applier.auth.enable()
        }
        let call = leader.token()
        leader.node.users.authenticate(request, call)
        cluster.advance(milliseconds: 100)
        let token = try AuthenticateResponse(decoding: #require(leader.reply(to: call)).get().body).token
        #expect(token.text.hasSuffix(".\(leader.node.state.raft.log.appliedIndex.rawValue - lag)"))
        for member in cluster.up { #expect(member.node.sender(token: token) == .user(user.name)) }
    }

    @Test func invalidTokensAreLoggedOncePerSecond() throws {
        try withAuthentication { member in
            func counts(after requestCount: Int) -> [Int] {
                for _ in 0..<requestCount {
                    #expect(member.node.sender(token: Bytes(text: "unknown")) == .invalidToken)
                }
                member.pump()
                return member.events.compactMap { if case .invalidTokens(let count) = $0 { count } else { nil } }
            }
            #expect(counts(after: 5) == [1])
            member.advance(milliseconds: 900)
            #expect(counts(after: 5) == [1])
            member.advance(milliseconds: 200)
            #expect(counts(after: 2) == [1, 10])
        }
    }

    @Test func theMemberItselfHasAllPermissions() throws {
        try withAuthentication { member in
            var put = PutRequest()
            put.key = Bytes(text: "any key")
            var result: Result<EncodedResponse, EtcdError>?
            member.node.proposals.propose(Proposal(.put, put)) { result = $0 }
            member.pump()
            member.settle()
            let response = try #require(result).get()
            #expect(response.revision == 3)
        }
    }

    /// Permissions are checked when the entry is applied, with the auth revision of its proposal.
    @Test func aPermissionChangeBeforeTheEntryIsAppliedIsDetected() throws {
        try withAuthentication { member in
            let alice = Sender.user(Bytes(text: "alice"))
            func put() -> RequestToken {
                var put = PutRequest()
                put.key = Bytes(text: "a")
                let token = member.token()
                member.node.proposals.propose(Proposal(.put, put), from: alice, token)
                return token
            }
            let accepted = put()
            member.pump()
            member.settle()
            let response = try #require(member.reply(to: accepted)).get()
            #expect(response.revision == 3)
            let outdated = put()
            try member.node.applier.auth.addRole(Bytes(text: "another"))
            member.pump()
            member.settle()
            #expect(member.reply(to: outdated) == .failure(.authOldRevision))
        }
    }
}
