internal import Apply
package import Auth
internal import DequeModule
package import Environment
package import EtcdMessages
internal import MVCC
package import Primitives

/// Authentication, and the requests that contain passwords (etcd v3.6 `server/etcdserver/v3_server.go`).
///
/// Passwords are hashed by a job, so that they delay no other request. Log entries contain only hashes. All other
/// requests about users and roles are ordinary proposals or reads.
package final class Users: Component {
    private typealias Completion = (PasswordJob.Outcome) -> Void

    private let state: NodeState
    private let proposals: Proposals
    private let reads: Reads
    private let leadership: Leadership
    private let tokenForms: TokenForms
    /// Completions of the jobs in progress, by number.
    private var jobs: [UInt64: Completion] = [:]
    /// The jobs that wait for one of these to end. The client API limits their number.
    private var waiting: Deque<(token: RequestToken, job: PasswordJob, completion: Completion)> = []
    /// The requests with a password whose clients wait for the response.
    private var pending: Set<RequestToken> = []
    private var lastJobNumber: UInt64 = 0
    /// Number of requests with an invalid token that are not in the log yet.
    private var invalidTokenCount = 0
    private var nextTokenWarning: UInt64 = 0

    /// Maximum number of jobs in progress. They cannot be cancelled.
    package static let maxJobCount = 8
    /// Maximum size of a new password in bytes (bcrypt).
    private static let maxPasswordByteCount = 72

    init(_ state: NodeState, proposals: Proposals, reads: Reads, leadership: Leadership, tokenForms: TokenForms) {
        self.state = state
        self.proposals = proposals
        self.reads = reads
        self.leadership = leadership
        self.tokenForms = tokenForms
    }

    private var auth: AuthStore { state.applier.auth }

    // MARK: Tokens

    var nextDeadline: UInt64 { auth.tokens.nextDeadline }

    /// Identifies the sender of a request by its token. Invalid tokens are logged at most once per second, because a
    /// client can send any number of them.
    func sender(token: Bytes?) -> Sender {
        let sender = auth.sender(token: token, unixSeconds: state.unixSeconds)
        guard sender == .invalidToken else { return sender }
        invalidTokenCount += 1
        if state.now >= nextTokenWarning {
            state.emit(.event(.invalidTokens(count: invalidTokenCount)))
            invalidTokenCount = 0
            nextTokenWarning = state.now + 1_000_000_000
        }
        return sender
    }

    /// Removes expired tokens. Tokens that are created or used until the next call start now.
    func advanceClock() { auth.tokens.advance(to: state.now) }

    func storeReplaced() { advanceClock() }

    // MARK: Requests

    /// Reads the state of authentication, users or roles. etcd sends these requests through the log. Here they are
    /// linearizable reads, with the errors of a proposal.
    package func read(_ operation: RaftOperation, from sender: Sender = .anonymous, _ token: RequestToken) {
        read(operation, from: sender, token, deadline: state.requestDeadline)
    }

    private func read(_ operation: RaftOperation, from sender: Sender, _ token: RequestToken, deadline: UInt64) {
        reads.afterCommittedEntries(for: token, deadline: deadline) { [unowned self] result in
            switch result {
            case .success: state.respond(token, response(to: operation, from: sender))
            case .failure(.leaderChanged): read(operation, from: sender, token, deadline: deadline)
            case .failure(.timeout) where !state.hasLeader: state.reject(token, .contextDeadlineExceeded)
            case .failure(.timeout):
                let start = deadline - state.settings.requestTimeoutNanoseconds
                state.reject(token, leadership.timeoutError(since: start))
            }
        }
    }

    private func response(to operation: RaftOperation, from sender: Sender) -> Result<EncodedResponse, EtcdError> {
        do throws(EtcdError) {
            let isPublic = operation == .authStatus && state.etcdVersion >= .etcd37
            try state.check(isPublic ? .publicAuthStatus : .operation(operation), sender)
            return .success(EncodedResponse(revision: state.mvcc.currentRevision, body: try auth.read(operation)))
        } catch {
            return .failure(error)
        }
    }

    /// Checks a user's password, and creates a token. The response is an `AuthenticateResponse`.
    package func authenticate(_ request: AuthenticateRequest, _ token: RequestToken) {
        pending.insert(token)
        reads.afterCommittedEntries(respondingTo: token) { [unowned self] in checkPassword(request, token) }
    }

    private func checkPassword(_ request: AuthenticateRequest, _ token: RequestToken) {
        guard auth.isEnabled else { return state.reject(token, .authNotEnabled) }
        guard let user = auth.user(request.name) else { return state.reject(token, .authFailed) }
        guard user.options?.noPassword != true else { return state.reject(token, .noPasswordUser) }
        let revision = auth.revision
        let kind = auth.signedTokens.map {
            PasswordJob.NewToken.signed(
                $0.signer, user: request.name, authRevision: revision, unixSeconds: state.unixSeconds)
        }
        run(.check(hash: user.password, kind ?? .simple), request.password, token) { [unowned self] outcome in
            var entry = InternalAuthenticateRequest()
            entry.name = request.name
            var response = AuthenticateResponse()
            switch outcome {
            case .correct(let prefix): entry.simpleToken = prefix
            case .signed(let signed?): response.token = signed
            case .signed(nil): return state.reject(token, .verifyOnlyKey)
            case .incorrect, .hash:
                state.emit(.event(.invalidPassword(user: request.name)))
                return state.reject(token, .authFailed)
            }
            proposals.propose(Proposal(.authenticate, entry), from: .anonymous) { [unowned self] result in
                // The password may have changed before the entry was applied.
                if case .success = result, auth.revision != revision { return checkPassword(request, token) }
                if case .success = result, !response.token.isEmpty { return state.respond(token, response) }
                respondWithSimpleToken(token, result)
            }
        }
    }

    /// Sends the response of an applied Authenticate entry, with the form of its token that all members accept.
    private func respondWithSimpleToken(_ token: RequestToken, _ result: Result<EncodedResponse, EtcdError>) {
        guard case .success(let applied) = result else { return state.respond(token, result) }
        tokenForms.choose { [unowned self] isOld in
            guard isOld, var response = try? AuthenticateResponse(decoding: applied.body),
                let old = SimpleTokens.oldForm(of: response.token)
            else { return state.respond(token, result) }
            response.token = old
            state.respond(token, response)
        }
    }

    /// Adds a user. The password is hashed first, unless the user has none.
    package func add(_ request: AuthUserAddRequest, from sender: Sender, _ token: RequestToken) {
        var request = request
        let password = request.options?.noPassword == true ? nil : request.password
        request.password = []
        hash(password, for: .authUserAdd(request), from: sender, token) { [unowned self] hash in
            if let hash { request.hashedPassword = hash }
            proposals.propose(Proposal(.authUserAdd, request), from: sender, token)
        }
    }

    /// Changes a user's password. With an empty password, the user can no longer authenticate.
    package func changePassword(
        _ request: AuthUserChangePasswordRequest, from sender: Sender, _ token: RequestToken
    ) {
        var request = request
        let password = request.password.isEmpty ? nil : request.password
        request.password = []
        hash(password, for: .authUserChangePassword(request), from: sender, token) { [unowned self] hash in
            if let hash { request.hashedPassword = hash }
            proposals.propose(Proposal(.authUserChangePassword, request), from: sender, token)
        }
    }

    // MARK: Hashing

    /// Hashes a new password. `completion` receives the hash in Base64, or nil if there is no password. If the hashing
    /// fails, the client receives an error instead.
    private func hash(
        _ password: Bytes?, for operation: RaftOperation, from sender: Sender, _ token: RequestToken,
        completion: @escaping (Bytes?) -> Void
    ) {
        guard password?.count ?? 0 <= Self.maxPasswordByteCount else { return state.reject(token, .passwordTooLong) }
        // Clients without permission must not occupy the hashing thread, nor reach the log (`ClientProposals`).
        ifPermitted(operation, from: sender, token, isCurrent: state.isLeader) { [unowned self] in
            guard let password else { return completion(nil) }
            pending.insert(token)
            run(.hash(cost: state.settings.passwordCost), password, token) { [unowned self] outcome in
                guard case .hash(let hash?) = outcome else { return state.reject(token, .passwordNotHashable) }
                completion(Base64.encode(hash))
            }
        }
    }

    /// Calls a closure if the sender has the permission for a change, and rejects the request otherwise.
    ///
    /// - Parameter isCurrent: False if this member may not have applied a new permission yet.
    private func ifPermitted(
        _ operation: RaftOperation, from sender: Sender, _ token: RequestToken, isCurrent: Bool,
        _ body: @escaping () -> Void
    ) {
        do throws(EtcdError) {
            try state.check(.operation(operation), at: .proposal, sender)
        } catch {
            if isCurrent { return state.reject(token, error) }
            return reads.afterCommittedEntries(respondingTo: token) { [unowned self] in
                ifPermitted(operation, from: sender, token, isCurrent: true, body)
            }
        }
        body()
    }

    private func run(
        _ operation: PasswordJob.Operation, _ password: Bytes, _ token: RequestToken, completion: @escaping Completion
    ) {
        guard pending.contains(token) else { return }
        lastJobNumber += 1
        waiting.append(
            (token, PasswordJob(number: lastJobNumber, password: password, operation: operation), completion))
        startJobs()
    }

    private func startJobs() {
        while jobs.count < Self.maxJobCount, let (_, job, completion) = waiting.popFirst() {
            jobs[job.number] = completion
            state.emit(.hashPassword(job))
        }
    }

    /// Handles the result of a job.
    func completed(_ number: UInt64, _ outcome: PasswordJob.Outcome) {
        jobs.removeValue(forKey: number)?(outcome)
        startJobs()
    }

    /// Handles the end of a client's call. If its password still waits, it is not hashed, and the request has no
    /// response.
    package func release(_ token: RequestToken) {
        guard !pending.isEmpty, pending.remove(token) != nil else { return }
        if let position = waiting.firstIndex(where: { $0.token == token }) { waiting.remove(at: position) }
    }
}

extension EtcdError {
    /// The error of Go's bcrypt library, which etcd forwards without a status code.
    static let passwordTooLong = EtcdError(.unknown, "bcrypt: password length exceeds 72 bytes")
    /// The error of a member that has only the public key, which etcd forwards without a status code.
    static let verifyOnlyKey = EtcdError(.unknown, "auth: token signing attempted with verify-only key")
    /// libcrypt cannot hash a password that contains NUL.
    static let passwordNotHashable = EtcdError(.invalidArgument, "etcdserver: the password contains a NUL character")
}

/// Chooses the form of simple tokens that the other members accept (`SimpleTokens`).
///
/// The cluster version does not distinguish patch releases, so a member of a 3.5 cluster requests the versions of the
/// others.
final class TokenForms {
    /// The version of a member, and the start of the connection during which it was reported.
    private struct Report {
        var version: EtcdVersion
        var connectionStart: UInt64
    }

    private let state: NodeState
    private let peers: Peers
    private let peerRequests: PeerRequests
    private var reports: [MemberID: Report] = [:]

    /// The first release with the current form (etcd pull request 13908).
    private static let firstCurrentRelease = EtcdVersion(major: 3, minor: 5, patch: 3)

    init(_ state: NodeState, peers: Peers, peerRequests: PeerRequests) {
        self.state = state
        self.peers = peers
        self.peerRequests = peerRequests
    }

    /// Calls `completion` with true if a member needs the old form. An unreachable member counts with its last known
    /// version.
    func choose(completion: @escaping (_ isOld: Bool) -> Void) {
        let cluster = state.applier.cluster
        if let version = cluster.version, version >= .etcd36 { return completion(false) }
        reports = reports.filter { cluster.member($0.key) != nil }
        // A member changes its version only by a restart, which ends its connection.
        let unknown = cluster.members.compactMap { member -> (member: ClusterMember, start: UInt64)? in
            guard let start = peers.connectionStart(of: member.id), reports[member.id]?.connectionStart != start else {
                return nil
            }
            return (member, start)
        }
        if unknown.isEmpty { return completion(hasOldMember) }
        var pendingCount = unknown.count
        for (member, start) in unknown {
            peerRequests.send(.version, to: member) { [unowned self] result in
                if case .success(.version(let server, _)) = result, let version = EtcdVersion(server) {
                    reports[member.id] = Report(version: version, connectionStart: start)
                }
                pendingCount -= 1
                if pendingCount == 0 { completion(hasOldMember) }
            }
        }
    }

    private var hasOldMember: Bool { reports.values.contains { $0.version < Self.firstCurrentRelease } }
}

/// The computation of a password hash. It takes tens of milliseconds on purpose.
package struct PasswordJob: Sendable {
    enum Operation: Sendable {
        /// Create the hash of a new password.
        case hash(cost: Int)
        /// Compare the password with this hash. If it is correct, create a token.
        case check(hash: Bytes, NewToken)
    }

    /// The kind of token to create.
    enum NewToken: Sendable {
        case simple
        case signed(TokenSigner, user: Bytes, authRevision: UInt64, unixSeconds: Int64)
    }

    /// The result of a job.
    package enum Outcome: Sendable {
        /// The hash of a new password; nil if the password cannot be hashed.
        case hash(Bytes?)
        /// The password is correct. Contains random letters for a simple token.
        case correct(tokenPrefix: Bytes)
        /// The password is correct. Contains the signed token; nil if the key is public.
        case signed(Bytes?)
        case incorrect
    }

    let number: UInt64
    let password: Bytes
    let operation: Operation

    /// Number of random letters in a token (etcd v3.6 `server/auth/simple_token.go`).
    private static let tokenLetterCount = 16
    private static let letters = Bytes(text: "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ")

    /// Hashes the password, on any thread except that of the loop.
    ///
    /// - Parameter entropy: Must be cryptographically secure, except in a simulation.
    package func run(hasher: some PasswordHasher, entropy: inout some RandomNumberGenerator) -> JobResult {
        switch operation {
        case .hash(let cost):
            let salt = Bytes(bigEndian: entropy.next()) + Bytes(bigEndian: entropy.next())
            return .passwordHashed(number, .hash(hasher.hash(password, cost: cost, salt: salt)))
        case .check(let hash, let token):
            guard hasher.matches(password, hash: hash) else { return .passwordHashed(number, .incorrect) }
            if case .signed(let signer, let user, let revision, let time) = token {
                return .passwordHashed(
                    number, .signed(signer.token(user: user, revision: revision, unixSeconds: time)))
            }
            let letters = (0..<Self.tokenLetterCount).map { _ in
                Self.letters[Int(entropy.next() % UInt64(Self.letters.count))]
            }
            return .passwordHashed(number, .correct(tokenPrefix: letters))
        }
    }
}
