import Edge
import Foundation

/// A TLS context with its files in a temporary directory, and its reports.
final class TestTLS {
    let context: TLSContext
    let failures = Mailbox<String>()
    let rejections = Mailbox<(address: String?, reason: String)>()
    private let folder = TemporaryFolder()

    /// - Parameter authorities: The trusted certificates; nil to accept any other side.
    init(
        _ role: TLSContext.Role, identity: String? = TestIdentity.a, authorities: String? = nil,
        configure: (inout CertificateFiles) -> Void = { _ in }
    ) throws {
        var files = CertificateFiles()
        if let identity {
            files.certificate = try folder.replace("identity", with: identity)
            files.key = files.certificate
        }
        if let authorities {
            files.authorities = try folder.replace("authorities", with: Self.withoutKeys(authorities))
        }
        files.trustsAllServers = authorities == nil
        configure(&files)
        let store = try CertificateStore(
            files, reportFailure: { [failures] in failures.put($0) },
            reportRejection: { [rejections] in rejections.put(($0, $1)) })
        context = try TLSContext(store, as: role)
    }

    func replaceIdentity(_ text: String) throws { _ = try folder.replace("identity", with: text) }

    func replaceAuthorities(_ text: String) throws {
        _ = try folder.replace("authorities", with: Self.withoutKeys(text))
    }

    /// As in etcd, a file of authorities must contain only certificates.
    static func withoutKeys(_ text: String) -> String {
        text.replacing(/-----BEGIN PRIVATE KEY-----[^-]*-----END PRIVATE KEY-----/, with: "")
    }
}

extension TLSContext.Role {
    static let server = Self.server(offersHTTP2: true)
}

final class TemporaryFolder {
    /// Short enough for the path of a Unix socket.
    let path = "/tmp/martlet-edge-\(UUID())"

    init() { try? FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true) }

    deinit { try? FileManager.default.removeItem(atPath: path) }

    /// Replaces a file atomically, and returns its path.
    func replace(_ name: String, with text: String) throws -> String {
        try text.write(toFile: "\(path)/\(name)", atomically: true, encoding: .utf8)
        return "\(path)/\(name)"
    }
}
