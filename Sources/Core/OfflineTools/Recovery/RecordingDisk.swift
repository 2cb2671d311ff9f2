internal import Environment
internal import Node
internal import Primitives

/// A read-only view of a disk that remembers its first error.
///
/// The readers of a damaged directory continue after errors, and take what they cannot read for lost. After a failed
/// call the data may still exist, so their result must not count as complete.
///
/// `@unchecked Sendable`: a check and its repair use one thread.
final class RecordingDisk: Disk, @unchecked Sendable {
    let base: any Disk
    /// nil if no call has failed. A missing name is no failure, unless its directory contains it.
    private(set) var firstFailure: DiskError?

    init(_ base: any Disk) { self.base = base }

    fileprivate func record(_ error: DiskError) -> DiskError {
        if firstFailure == nil { firstFailure = error }
        return error
    }

    func open(_ path: String, _ mode: DiskOpenMode, permissions: UInt16) throws(DiskError) -> any DiskFile {
        assertAlways(mode == .readOnly, readOnlyRule)
        do { return RecordingFile(try base.open(path, mode), on: self) } catch { throw record(error) }
    }

    func list(_ directory: String) throws(DiskError) -> [String] {
        do {
            return try base.list(directory)
        } catch {
            throw error.kind == .notFound && !isListed(directory) ? error : record(error)
        }
    }

    func status(_ path: String) throws(DiskError) -> DiskEntryStatus? {
        do {
            let status = try base.status(path)
            if status == nil, isListed(path) { _ = record(DiskError(.notFound, operation: "status", path: path)) }
            return status
        } catch {
            throw record(error)
        }
    }

    /// Returns whether the parent contains a name that was not found, such as a link to a volume that is not mounted.
    private func isListed(_ path: String) -> Bool {
        let names = (try? base.list(DataDirectory.parent(of: path))) ?? []
        return names.contains { path.hasSuffix("/\($0)") }
    }

    func space(of directory: String) -> DiskSpace {
        unreachable(readOnlyRule)
    }

    func makeDirectory(_ path: String) {
        unreachable(readOnlyRule)
    }

    func rename(_ source: String, to target: String) {
        unreachable(readOnlyRule)
    }

    func remove(_ path: String) {
        unreachable(readOnlyRule)
    }

    func removeDirectory(_ path: String) {
        unreachable(readOnlyRule)
    }

    func syncDirectory(_ path: String) {
        unreachable(readOnlyRule)
    }
}

private let readOnlyRule = "a checked directory is only read"

private final class RecordingFile: DiskFile {
    private let base: any DiskFile
    private let disk: RecordingDisk

    init(_ base: any DiskFile, on disk: RecordingDisk) {
        self.base = base
        self.disk = disk
    }

    var path: String { base.path }

    func byteCount() throws(DiskError) -> Int {
        do { return try base.byteCount() } catch { throw disk.record(error) }
    }

    func read(into destination: inout MutableRawSpan, at offset: Int) throws(DiskError) -> Int {
        do { return try base.read(into: &destination, at: offset) } catch { throw disk.record(error) }
    }

    func lock(_ kind: DiskLock) throws(DiskError) {
        do { try base.lock(kind) } catch { throw disk.record(error) }
    }

    func map(reservedByteCount: Int) throws(DiskError) -> FileMapping {
        do { return try base.map(reservedByteCount: reservedByteCount) } catch { throw disk.record(error) }
    }

    func releaseMappedPages() { base.releaseMappedPages() }

    func close() { base.close() }

    func wasRenamed(to path: String) {
        unreachable(readOnlyRule)
    }

    func write(_ bytes: RawSpan, at offset: Int) {
        unreachable(readOnlyRule)
    }

    func allocate(byteCount: Int) {
        unreachable(readOnlyRule)
    }

    func truncate(byteCount: Int) {
        unreachable(readOnlyRule)
    }

    func sync() {
        unreachable(readOnlyRule)
    }
}
