/// A command line with the rules of the Go libraries cobra and pflag, which `etcdutl` and `etcd gateway` use.
///
/// Options can stand before, between and after the commands and arguments. Their formats are `--name=value`,
/// `--name value`, `-n value`, `-nvalue` and `-n=value`. A switch takes a value only after `=`. All words after `--`
/// are arguments.
package struct CobraCommandLine {
    /// An option with its long name.
    package struct Option {
        package let name: String
        /// `true` for a switch without a value; nil if the command line ends before the value.
        package let value: String?

        /// The option in the format `--name=value`.
        package var text: String { "--" + name + (value.map { "=" + $0 } ?? "") }
    }

    /// The full names of the command and of its parents, outermost first.
    package private(set) var commands: [String] = []
    /// All options in their order, including repeated and unknown ones.
    package private(set) var options: [Option] = []
    package private(set) var arguments: [String] = []
    /// Words with an unknown letter after a single dash.
    package private(set) var malformed: [String] = []

    private let switches: Set<String>
    private let shorthands: [Character: String]

    /// Parses a command line without the program's name. `--help` and `-h` are always known.
    ///
    /// - Parameters:
    ///   - switches: Names of the boolean options.
    ///   - shorthands: Names of options by their letter.
    ///   - subcommand: Returns the full name of the subcommand that a word selects below some commands; nil if there is
    ///     none.
    package init(
        _ words: [String], switches: Set<String>, shorthands: [Character: String] = [:],
        subcommand: (_ parents: [String], _ word: String) -> String?
    ) {
        self.switches = switches.union(["help"])
        self.shorthands = shorthands.merging(["h": "help"]) { given, _ in given }
        var words = words
        while let index = Self.firstCommandIndex(in: words), let name = subcommand(commands, words[index]) {
            commands.append(name)
            words.remove(at: index)
        }
        var rest = words[...]
        while let word = rest.popFirst() {
            if word == "--" {
                arguments += rest
                break
            } else if word.hasPrefix("--") {
                let name = word.dropFirst(2).prefix { $0 != "=" }
                add(String(name), suffix: word[name.endIndex...], &rest)
            } else if word.hasPrefix("-"), word != "-" {
                addShorthands(word, &rest)
            } else {
                arguments.append(word)
            }
        }
    }

    /// Returns the position of the first word that can be a command. The options of a command are unknown until it is
    /// found, so cobra assumes that each option without `=` has a value.
    private static func firstCommandIndex(in words: [String]) -> Int? {
        var index = 0
        while index < words.count, case let word = words[index], word != "--" {
            if !word.isEmpty, !word.hasPrefix("-") { return index }
            index += !word.contains("=") && (word.hasPrefix("--") || word.count == 2) ? 2 : 1
        }
        return nil
    }

    /// - Parameter suffix: The part of the word after the option's name.
    private mutating func add(_ name: String, suffix: Substring, _ rest: inout ArraySlice<String>) {
        let attached = suffix.isEmpty ? nil : String(suffix.trimmingPrefix("="))
        options.append(Option(name: name, value: attached ?? (switches.contains(name) ? "true" : rest.popFirst())))
    }

    /// Adds the options of a word such as `-hwjson`: any number of switches, and at most one option with a value.
    private mutating func addShorthands(_ word: String, _ rest: inout ArraySlice<String>) {
        var letters = word.dropFirst()
        while let letter = letters.popFirst() {
            guard let name = shorthands[letter] else { return malformed.append(word) }
            guard switches.contains(name), letters.first != "=" else { return add(name, suffix: letters, &rest) }
            add(name, suffix: "", &rest)
        }
    }
}
