/// The reason why a certificate cannot be parsed.
package struct MalformedCertificate: Error, Equatable, Sendable, CustomStringConvertible {
    package let description: String

    init(_ problem: String) {
        description = "x509: " + problem
    }
}
