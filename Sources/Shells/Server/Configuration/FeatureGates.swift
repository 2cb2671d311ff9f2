/// The features that `--feature-gates` enables and disables (etcd v3.6 `server/features/etcd_features.go`,
/// `pkg/featuregate/feature_gate.go`), including those of etcd 3.7.
package struct FeatureGates: Equatable, Sendable, CustomStringConvertible {
    /// The maturity of a feature.
    package enum Stage: String {
        case alpha = "ALPHA"
        case beta = "BETA"
    }

    /// A feature.
    package enum Gate: String, CaseIterable, Sendable {
        case compactHashCheck = "CompactHashCheck"
        case fastLeaseKeepAlive = "FastLeaseKeepAlive"
        case initialCorruptCheck = "InitialCorruptCheck"
        case leaseCheckpoint = "LeaseCheckpoint"
        case leaseCheckpointPersist = "LeaseCheckpointPersist"
        case priorityRequest = "PriorityRequest"
        case setMemberLocalAddress = "SetMemberLocalAddr"
        case stopGRPCServiceOnDefragmentation = "StopGRPCServiceOnDefrag"
        case txnModeWriteWithSharedBuffer = "TxnModeWriteWithSharedBuffer"

        package var stage: Stage {
            switch self {
            case .fastLeaseKeepAlive, .txnModeWriteWithSharedBuffer: .beta
            default: .alpha
            }
        }

        package var isOnByDefault: Bool { stage == .beta }

        /// The reason why the gate changes nothing in Martlet; nil if it works as in etcd.
        package var reasonForNoEffect: String? {
            switch self {
            case .compactHashCheck, .initialCorruptCheck, .leaseCheckpoint, .leaseCheckpointPersist,
                .setMemberLocalAddress:
                nil
            case .fastLeaseKeepAlive: "Martlet has only one way to renew leases"
            case .priorityRequest: "Martlet has its own limits for pending requests"
            case .stopGRPCServiceOnDefragmentation: "defragmentation does not block requests"
            case .txnModeWriteWithSharedBuffer: "transactions never copy a buffer"
            }
        }
    }

    private var settings: [Gate: Bool] = [:]
    private var bulk: [Stage: Bool] = [:]

    /// Creates the default settings.
    package init() {}

    /// Parses `Gate=true,Other=false`. `AllAlpha` and `AllBeta` set all gates of a stage that are not listed
    /// themselves.
    package init(parsing text: String) throws(ConfigurationError) {
        for part in text.split(separator: ",") {
            let pair = part.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            let name = String(pair[0]).trimmingSpaces()
            guard pair.count == 2 else { throw ConfigurationError("missing bool value for \(name)") }
            let word = String(pair[1]).trimmingSpaces()
            guard let value = GoText.boolean(word) else {
                throw ConfigurationError(
                    "invalid value of \(name)=\(word), err: strconv.ParseBool: parsing \(GoText.quoted(word)): "
                        + "invalid syntax")
            }
            switch name {
            case "AllAlpha": bulk[.alpha] = value
            case "AllBeta": bulk[.beta] = value
            default:
                guard let gate = Gate(rawValue: name) else {
                    throw ConfigurationError("unrecognized feature gate: \(name)")
                }
                settings[gate] = value
            }
        }
    }

    /// Returns the result of two occurrences of the flag. `AllAlpha` and `AllBeta` set only gates that are not set yet.
    package func followed(by later: FeatureGates) -> FeatureGates {
        var gates = self
        gates.settings.merge(later.settings) { _, new in new }
        gates.bulk.merge(later.bulk) { old, _ in old }
        return gates
    }

    package func isEnabled(_ gate: Gate) -> Bool { settings[gate] ?? bulk[gate.stage] ?? gate.isOnByDefault }

    /// Returns true if `AllAlpha` or `AllBeta` enables the gates of a stage.
    package func isBulkEnabled(_ stage: Stage) -> Bool { bulk[stage] ?? false }

    /// Returns true if the gate was set by its own name.
    package func isNamed(_ gate: Gate) -> Bool { settings[gate] != nil }

    package mutating func set(_ gate: Gate, _ value: Bool) { settings[gate] = value }

    /// The state of all gates, such as `LeaseCheckpoint=false,...`.
    package var description: String {
        Gate.allCases.map { "\($0.rawValue)=\(isEnabled($0))" }.joined(separator: ",")
    }
}
