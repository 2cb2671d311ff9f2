internal import Environment

/// The files of a member in its data directory.
package struct MemberFiles: Sendable {
    package let dataDirectory: String
    private let walDirectory: String?

    /// - Parameters:
    ///   - dataDirectory: `--data-dir`, absolute.
    ///   - walDirectory: `--wal-dir`, absolute; nil for `member/wal` in the data directory.
    package init(dataDirectory: String, walDirectory: String? = nil) {
        self.dataDirectory = dataDirectory
        self.walDirectory = walDirectory
    }

    var snapDirectory: String { "\(dataDirectory)/member/snap" }
    var databasePath: String { "\(snapDirectory)/db" }
    var logDirectory: String { walDirectory ?? "\(dataDirectory)/member/wal" }

    /// Returns a path for findings: relative to the data directory if it is there.
    func shown(_ path: String) -> String {
        path.hasPrefix(dataDirectory + "/") ? String(path.dropFirst(dataDirectory.count + 1)) : path
    }
}
