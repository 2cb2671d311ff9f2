internal import Server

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

/// A command-line error, in the words of Go's `flag` package and etcd.
enum FlagError: Error, Equatable, CustomStringConvertible {
    /// The source of a value.
    enum Source: Equatable {
        case flag(String)
        case environment(String)
        /// A key of the configuration file.
        case file(String)
    }

    case notDefined(String)
    case badSyntax(String)
    case needsArgument(String)
    case invalidValue(String, Source, reason: String)
    case invalidBoolean(String, flag: String)
    /// An argument that does not belong to a flag.
    case notAFlag(String)
    /// A flag is given by both its old and its new name.
    case bothNames(old: String, new: String)
    /// `-h` or `--help`, which is not a user error.
    case help

    var description: String {
        switch self {
        case .notDefined(let name): "flag provided but not defined: -\(name)"
        case .badSyntax(let word): "bad flag syntax: \(word)"
        case .needsArgument(let name): "flag needs an argument: -\(name)"
        case .invalidValue(let value, .flag(let name), let reason):
            "invalid value \(GoText.quoted(value)) for flag -\(name): \(reason)"
        case .invalidValue(let value, .environment(let variable), let reason):
            "invalid value \(GoText.quoted(value)) for \(variable): \(reason)"
        case .invalidValue(_, .file(let key), let reason): "unexpected error setting up \(key): \(reason)"
        case .invalidBoolean(let value, let flag):
            "invalid boolean value \(GoText.quoted(value)) for -\(flag): parse error"
        case .notAFlag(let word): "\(GoText.quoted(word)) is not a valid flag"
        case .bothNames(let old, let new):
            "cannot set --\(old) and --\(new) at the same time, please use --\(new) only"
        case .help: "help requested"
        }
    }

    /// True for errors that Go's `flag` package itself reports. It prints the error without changes, followed by the
    /// usage.
    var isSyntaxError: Bool {
        switch self {
        case .notDefined, .badSyntax, .needsArgument, .invalidBoolean, .invalidValue(_, .flag, _): true
        default: false
        }
    }
}

/// The output of `--help`.
enum FlagHelp {
    static let usage = """
        Usage:

          martlet [flags]
            Start an etcd server.

          martlet --version
            Show the version of etcd that the server presents, and its own.

          martlet -h | --help
            Show the flags, which are etcd's.

          martlet --config-file
            Path to the server configuration file. If it is given, other flags and the environment are ignored.

          martlet gateway start
            Start a TCP proxy in front of a cluster.


        """

    /// All flags by group. Deprecated flags are listed by name only.
    static var flags: String {
        var text = ""
        for (group, flags) in FlagTable.byGroup where group != .deprecated {
            text += "\(group.rawValue):\n"
            for flag in flags {
                text += "  --\(flag.name) '\(flag.defaultText)'\n    \(flag.help)\n"
                if let note = flag.effectNote { text += "    \(note)\n" }
            }
            text += "\n"
        }
        let old = (FlagTable.byGroup.first { $0.group == .deprecated }?.flags ?? []).map { "--\($0.name)" }
        return text + "Deprecated:\n  " + old.joined(separator: "\n  ")
            + "\n\nEach flag is also a variable of the environment, such as ETCD_DATA_DIR for --data-dir.\n"
            + "The variables of flags that only Martlet has begin with MARTLET_, such as MARTLET_BACKUP_DIR.\n"
    }
}
