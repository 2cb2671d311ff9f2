/// The reason why a setting is invalid, with etcd's text.
public struct ConfigurationError: Error, Equatable, CustomStringConvertible {
    /// The reason in words.
    public let description: String

    package init(_ description: String) {
        self.description = description
    }
}
