import Foundation
package import Primitives

/// The files and responses of real etcd servers in `Tests/Golden`. Paths are relative to that folder.
package enum Golden {
    private struct UnpackingError: Error {
        let arguments: [String]
    }

    private static let folder = URL(fileURLWithPath: #filePath).appendingPathComponent("../../Golden").standardized

    /// Returns the content of a compressed file.
    package static func unpacked(_ path: String) throws -> Bytes {
        try output(of: "/bin/gzip", ["-dc", folder.appendingPathComponent(path).path])
    }

    /// Returns a file in the folder `member` of a killed etcd 3.6.14.
    package static func memberFile(_ path: String) throws -> Bytes {
        let archive = folder.appendingPathComponent("3.6.14/golden.etcd.tar.gz").path
        return try output(of: "/bin/tar", ["-xzOf", archive, "golden.etcd/member/\(path)"])
    }

    /// Returns a recorded response of `etcdctl -w json`.
    package static func json(_ name: String, version: String = "3.6.14") throws -> JSONValue {
        try JSONValue.parse(Bytes(try Data(contentsOf: folder.appendingPathComponent("\(version)/\(name).json"))))
    }

    /// Returns the lines of a transcript. The first one describes the server's configuration.
    package static func transcript<Line: Decodable>(_ name: String, of _: Line.Type) throws -> [Line] {
        let decoder = JSONDecoder()
        return try unpacked("transcripts/\(name).jsonl.gz").split(separator: UInt8(ascii: "\n")).map {
            try decoder.decode(Line.self, from: Data($0))
        }
    }

    private static func output(of program: String, _ arguments: [String]) throws -> Bytes {
        let (process, pipe) = (Process(), Pipe())
        process.executableURL = URL(fileURLWithPath: program)
        process.arguments = arguments
        process.standardOutput = pipe
        try process.run()
        let data = try pipe.fileHandleForReading.readToEnd() ?? Data()
        process.waitUntilExit()
        guard process.terminationStatus == 0 else { throw UnpackingError(arguments: arguments) }
        return Bytes(data)
    }
}
