/// The header fields of calls.
package enum CallMetadata {
    /// The keys of all metadata that the services read. Transports drop all other metadata.
    package static let keys: [StaticString] = [
        "client-api-version", "hasleader", "token", "authorization", "grpcgateway-accept",
    ]
}
