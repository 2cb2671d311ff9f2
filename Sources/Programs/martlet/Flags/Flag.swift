/// A command-line flag. The parser, the environment, the configuration file, the help and the documentation use this
/// description.
struct Flag: Sendable {
    /// The effect of a flag in Martlet.
    enum Effect: Equatable {
        /// The same effect as in etcd.
        case full
        /// No effect: the flag is accepted for compatibility with etcd's command lines. The text is the reason.
        case none(String)
        /// An old name of another flag, accepted with a warning.
        case alias(of: String)
        /// An old name of a feature gate, accepted with a warning.
        case gate(String)
        /// A flag of etcd 2, which etcd accepts with a log message.
        case forgotten
    }

    /// The definition of a flag, which determines the ways to set it.
    enum Origin {
        /// A flag of etcd, with a variable and usually a key in the configuration file.
        case etcd
        /// A flag that etcd does not have. Its variable and its key are outside of etcd's names, because scripts and
        /// other programs use names such as `ETCD_BACKUP_DIR` for their own settings.
        case martlet
        /// A flag that etcd 3.6 has removed. Like that version, Martlet ignores its variable and its key.
        case etcd35
        /// A setting that etcd has only in its configuration file.
        case file
    }

    /// The section of the help and the documentation that lists the flag.
    enum Group: String, CaseIterable {
        case member = "Member"
        case clustering = "Clustering"
        case security = "Security"
        case auth = "Auth"
        case monitoring = "Profiling and monitoring"
        case logging = "Logging"
        case tracing = "Distributed tracing"
        case features = "Features and tuning"
        case unsafe = "Unsafe"
        case additions = "Only in Martlet"
        case general = "General"
        case deprecated = "Deprecated"
    }

    let name: String
    let kind: FlagKind
    /// The default, in the format of the command line.
    let defaultText: String
    let help: String
    let effect: Effect
    /// Warning that is logged if a deprecated flag is set; nil if the flag is not deprecated.
    let deprecation: String?
    private(set) var origin = Origin.etcd

    init(
        _ name: String, _ kind: FlagKind, _ defaultText: String, _ help: String, _ effect: Effect = .full,
        deprecation: String? = nil
    ) {
        self.name = name
        self.kind = kind
        self.defaultText = defaultText
        self.help = help
        self.effect = effect
        self.deprecation = deprecation
    }

    /// Returns the flag with another origin.
    func from(_ origin: Origin) -> Flag {
        var flag = self
        flag.origin = origin
        return flag
    }

    /// The corresponding environment variable, such as `ETCD_DATA_DIR`; nil if there is none.
    var variable: String? {
        let suffix = String(name.uppercased().map { $0 == "-" ? "_" : $0 })
        return switch origin {
        case .etcd: "ETCD_" + suffix
        case .martlet: "MARTLET_" + suffix
        case .etcd35, .file: nil
        }
    }

    /// A note for the help and the documentation if the effect differs from etcd's.
    var effectNote: String? {
        switch effect {
        case .full: nil
        case .none(let reason): "No effect: \(reason)."
        case .alias(let name): "Use --\(name)."
        case .gate(let name): "Use --feature-gates=\(name)=true."
        case .forgotten: "No effect."
        }
    }
}
