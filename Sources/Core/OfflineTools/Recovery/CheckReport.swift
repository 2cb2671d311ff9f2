internal import Apply
internal import EtcdMessages
internal import MVCC
package import Primitives
internal import RaftStorage
internal import Store

/// The result of a check, for operators and scripts.
package struct CheckReport: Equatable, Sendable {
    package let findings: [Finding]
    /// The most important facts about the readable data.
    package let summary: [JSONMember]

    package var errorCount: Int { findings.count { $0.severity == .error } }
    private var warningCount: Int { findings.count - errorCount }

    package var json: JSONValue {
        .object(
            summary + [
                JSONMember("errors", .number(errorCount)), JSONMember("warnings", .number(warningCount)),
                JSONMember("findings", .array(findings.map(\.json))),
            ])
    }

    package var text: String {
        var lines = summary.map { "\($0.key.text): \($0.value.stringValue?.text ?? $0.value.encoded().text)" }
        lines += findings.map(\.text)
        lines.append("\(errorCount) errors, \(warningCount) warnings")
        return lines.map { $0 + "\n" }.joined()
    }
}

extension DirectoryCheck {
    package var report: CheckReport { CheckReport(findings: findings, summary: summary) }

    private var summary: [JSONMember] {
        var facts = [JSONMember("directory", .string(text: files.dataDirectory))]
        if let metadata = log?.contents?.metadata {
            facts.append(JSONMember("member", .string(text: "\(MemberID(metadata.nodeID))")))
            facts.append(JSONMember("cluster", .string(text: "\(ClusterID(metadata.clusterID))")))
        }
        if let database, let store = database.store {
            facts.append(JSONMember("revision", .number(database.keys.lastRevision)))
            facts.append(JSONMember("keys", .number(database.keys.keyCount)))
            facts.append(JSONMember("appliedIndex", .number(store.appliedIndex.rawValue)))
        }
        if let leases = database?.leases { facts.append(JSONMember("leases", .number(leases.leaseCount))) }
        if let cluster = database?.cluster {
            facts.append(JSONMember("members", .number(cluster.members.count)))
            if let version = cluster.version { facts.append(JSONMember("version", .string(text: "\(version)"))) }
        }
        if let contents = log?.contents {
            facts.append(JSONMember("lastIndex", .number(contents.lastIndex.rawValue)))
        }
        return facts
    }
}

/// A problem of a data directory.
package struct Finding: Equatable, Sendable {
    /// The severity of a problem.
    package enum Severity: String, Sendable {
        /// Data is damaged or missing, or a member cannot start with the directory.
        case error
        /// The problem is harmless: the next start ignores or repairs it.
        case warning
    }

    package var severity: Severity
    /// Path of the file, absolute or relative to the data directory.
    package var file: String
    /// Position in the file, such as `page 12`; empty if the problem concerns the whole file.
    package var position = ""
    package var problem: String
    /// The data that can be recovered, or the reason why the problem is harmless.
    package var recovery: String

    init(_ severity: Severity, _ file: String, at position: String = "", _ problem: String, recovery: String) {
        self.severity = severity
        self.file = file
        self.position = position
        self.problem = problem
        self.recovery = recovery
    }

    package var json: JSONValue {
        .object([
            JSONMember("severity", .string(text: severity.rawValue)), JSONMember("file", .string(text: file)),
            JSONMember("position", .string(text: position)), JSONMember("problem", .string(text: problem)),
            JSONMember("recovery", .string(text: recovery)),
        ])
    }

    /// Two lines, without a final line break.
    var text: String {
        let place = position.isEmpty ? file : "\(file), \(position)"
        return "\(severity.rawValue.uppercased()) \(place): \(problem)\n    recoverable: \(recovery)"
    }
}
