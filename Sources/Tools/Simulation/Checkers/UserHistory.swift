internal import EtcdMessages
internal import Primitives

/// All versions of the users, roles and permissions, and the checks of responses that depend on them.
///
/// The permissions of requests in the log are determined exactly (`UserModel.permits`), and every member must have the
/// same state. A read is executed by one member at an unknown time during the call. Its result must match one of the
/// versions that the member had in this time.
struct UserHistory {
    /// The state of the log when a call started.
    struct Start {
        /// The last entry applied by the called member.
        var memberIndex = LogIndex.zero
        /// The last entry applied by any member. Linearizable requests are executed later.
        var clusterIndex = LogIndex.zero
    }

    private var versions: [(index: LogIndex, users: UserModel)] = [(.zero, UserModel())]

    /// The latest version.
    var current: UserModel { versions[versions.count - 1].users }

    /// Applies an entry that is permitted.
    mutating func apply(_ operation: RaftOperation, at index: LogIndex) {
        guard operation.concernsUsers else { return }
        var next = current
        guard (try? next.apply(operation)) != nil else { return }
        if next.revision != current.revision || next.isEnabled != current.isEnabled { versions.append((index, next)) }
    }

    /// Returns the versions that a member had from one log index to another.
    private func versions(from first: LogIndex, through last: LogIndex) -> ArraySlice<
        (index: LogIndex, users: UserModel)
    > {
        let start = versions.lastIndex { $0.index <= first } ?? 0
        let end = versions.lastIndex { $0.index <= last } ?? start
        return versions[start...max(start, end)]
    }

    // MARK: Responses

    /// A completed call.
    struct Call {
        var sender: CallSender
        var start: Start
        /// The last entry applied by the called member when it responded.
        var end: LogIndex
        /// True if the request is executed after all entries that were committed when the call started.
        var isLinearizable: Bool
        /// True if the members use signed tokens. They become outdated with every change.
        var hasSignedToken: Bool
    }

    /// Checks the response to a request.
    ///
    /// - Parameter permits: Returns whether a version permits the request to a user; nil if this is unknown.
    func check(
        _ call: Call, _ error: EtcdError?, permits: (UserModel, Bytes?) -> Bool?
    ) throws(SimulationFailure) {
        let all = versions(from: call.start.memberIndex, through: call.end)
        let later = call.isLinearizable ? versions(from: call.start.clusterIndex, through: call.end) : all
        let isRight =
            switch error {
            case nil: later.contains { permits($0.users, call.sender.user) != false }
            case .permissionDenied?, .userNotFound?:
                later.contains { $0.users.isEnabled && permits($0.users, call.sender.user) != true }
            case .invalidAuthToken?: call.sender.token != nil && all.contains { $0.users.isEnabled }
            case .userEmpty? where call.sender == .anonymous: all.contains { $0.users.isEnabled }
            // The request was proposed before a change and applied after it.
            case .userEmpty?, .authOldRevision?: all.count > 1 || call.hasSignedToken && call.sender.token != nil
            default: true
            }
        guard !isRight else { return }
        throw SimulationFailure(
            "\(call.sender) received \(error.map { "\($0)" } ?? "a response"), contrary to its permissions from entry \(call.start) to \(call.end)"
        )
    }

    /// Checks the response to a request about users and roles.
    func check(
        _ call: Call, _ request: UserRequest, _ result: Result<Bytes, EtcdError>
    ) throws(SimulationFailure) {
        var first = call.start.clusterIndex
        if case .failure(let error) = result {
            // These errors depend only on the sender.
            if [.invalidAuthToken, .userEmpty].contains(error) { return try check(call, error) { _, _ in false } }
            // The member may have rejected the request before it was proposed.
            first = call.start.memberIndex
        }
        guard
            !versions(from: first, through: call.end).contains(where: {
                $0.users.allows(result, to: request, from: call.sender.user)
            })
        else { return }
        throw SimulationFailure(
            "\(request) of \(call.sender): unexpected result \(result) from entry \(call.start) to \(call.end)")
    }
}
