package import Primitives
internal import Store

/// Verifies the records of the `key` bucket: each record by itself, the sequence of revisions, and the versions of each
/// key. A lost or outdated page violates these rules even if the file has no page checksums.
///
/// The check needs limited memory for any number of keys. If there are too many, it remembers only the keys with low
/// hashes, and the caller passes all records again for the others.
///
/// ```
/// repeat { add each record } while finishPass()
/// ```
package struct KeyHistoryCheck {
    /// The newest record of a key.
    private struct Newest {
        var createRevision: Int64
        /// 0 if the key is deleted.
        var version: Int64
        var lease: Int64
    }

    /// A violated rule.
    package struct Problem: Equatable, Sendable {
        package var revision: Revision?
        package var text: String
    }

    /// Records up to this revision may have been removed.
    private let compactedRevision: Int64
    private let maxKeyCount: Int
    private var newest: [UInt64: Newest] = [:]
    /// The hashes of the keys that are verified in this pass.
    private var hashes = UInt64.min...UInt64.max
    private var previous: Revision?
    private var foundInPass: [(hash: UInt64, problem: Problem)] = []

    /// Problems of finished passes, at most `maxProblemCount`.
    package private(set) var problems: [Problem] = []
    package private(set) var recordCount = 0
    /// Revision of the last record.
    package private(set) var lastRevision: Int64 = 1
    /// Number of keys that are not deleted.
    package private(set) var keyCount = 0
    /// Number of keys whose lease does not exist.
    package private(set) var unleasedKeyCount = 0

    package static let maxProblemCount = 100

    /// - Parameters:
    ///   - compactedRevision: The revision of the last scheduled compaction. `Int64.max` if it is unknown; missing
    ///     records are then not detected.
    ///   - maxKeyCount: Maximum number of keys that are verified in one pass. The default limits the memory to about
    ///     80 MB.
    package init(compactedRevision: Int64, maxKeyCount: Int = 1_500_000) {
        self.compactedRevision = compactedRevision
        self.maxKeyCount = maxKeyCount
    }

    private var isFirstPass: Bool { hashes.lowerBound == 0 }

    /// Adds the next record in the order of the bucket.
    package mutating func add(key: RawSpan, value: RawSpan) {
        let record: BucketRecord
        do throws(StoreError) {
            record = try BucketRecord(key: key, value: value)
        } catch {
            if isFirstPass { report(nil, "\(error)") }
            return
        }
        // Like etcd, the server ignores records before revision 1.
        guard record.revision.main >= 1 else { return }
        if isFirstPass {
            recordCount += 1
            lastRevision = max(lastRevision, record.revision.main)
            // `etcdutl snapshot restore --bump-revision` skips revisions and writes an empty record after them.
            if value.byteCount > 0 { checkSequence(record.revision) }
            previous = record.revision
        }
        if value.byteCount > 0 { checkHistory(record, value) }
    }

    /// Ends a pass over all records.
    ///
    /// - Parameter leaseExists: Returns whether there is a lease with this ID.
    /// - Returns: True if another pass is needed.
    package mutating func finishPass(leaseExists: (Int64) -> Bool) -> Bool {
        let live = newest.filter { $0.value.version > 0 }
        keyCount += live.count
        unleasedKeyCount += live.filter { $0.value.lease != 0 && !leaseExists($0.value.lease) }.count
        problems += foundInPass.map(\.problem).prefix(Self.maxProblemCount - problems.count)
        newest = [:]
        foundInPass = []
        guard hashes.upperBound < .max else { return false }
        hashes = hashes.upperBound + 1...UInt64.max
        return true
    }

    /// Returns whether a record of the `key` bucket can be read. The server does not start with other records.
    package static func isReadable(key: RawSpan, value: RawSpan) -> Bool {
        (try? BucketRecord(key: key, value: value)) != nil
    }

    // MARK: Rules

    /// After the last compaction, main revisions are consecutive, and so are the sub revisions in each of them.
    private mutating func checkSequence(_ revision: Revision) {
        guard revision.main > compactedRevision else { return }
        if let previous, previous.main == revision.main {
            if revision.sub == previous.sub { report(revision, "there are two records of this revision") }
            if revision.sub > previous.sub + 1 {
                report(revision, "the records since revision \(previous) are missing")
            }
            return
        }
        // The first change of a new store has revision 2.
        let last = max(previous?.main ?? 1, compactedRevision, 1)
        if revision.main > last + 1 {
            report(revision, "the records of revisions \(last + 1) to \(revision.main - 1) are missing")
        } else if revision.sub > 0 {
            report(revision, "the earlier records of this revision are missing")
        }
    }

    private mutating func checkHistory(_ record: BucketRecord, _ value: RawSpan) {
        let name = value.extracting(record.fields.key)
        let hash = unsafe name.withUnsafeBytes { unsafe FNV1a.hash64($0) }
        guard hashes.contains(hash) else { return }
        let (fields, revision) = (record.fields, record.revision)
        if let text = record.problem ?? problem(record, after: newest[hash]) {
            report(revision, "key \(Bytes(copying: name).text): \(text)", hash: hash)
        }
        newest[hash] = Newest(
            createRevision: fields.createRevision, version: record.isTombstone ? 0 : fields.version, lease: fields.lease
        )
        if newest.count > maxKeyCount { postponeKeys() }
    }

    private func problem(_ record: BucketRecord, after previous: Newest?) -> String? {
        let (fields, main) = (record.fields, record.revision.main)
        let isNew = fields.version == 1 && fields.createRevision == main
        guard let previous else {
            return main <= compactedRevision || (isNew && !record.isTombstone) ? nil : "its earlier records are missing"
        }
        if previous.version == 0 {
            return isNew && !record.isTombstone ? nil : "records since its deletion are missing"
        }
        if record.isTombstone { return nil }
        return fields.version == previous.version &+ 1 && fields.createRevision == previous.createRevision
            ? nil
            : "version \(fields.version), created at \(fields.createRevision), follows version \(previous.version), created at "
                + "\(previous.createRevision)"
    }

    /// Leaves the keys with the higher hashes to the next pass.
    private mutating func postponeKeys() {
        let middle = hashes.lowerBound + (hashes.upperBound - hashes.lowerBound) / 2
        hashes = hashes.lowerBound...middle
        newest = newest.filter { $0.key <= middle }
        foundInPass.removeAll { $0.hash > middle }
    }

    private mutating func report(_ revision: Revision?, _ text: String, hash: UInt64 = 0) {
        if foundInPass.count < Self.maxProblemCount {
            foundInPass.append((hash, Problem(revision: revision, text: text)))
        }
    }
}

extension BucketRecord {
    /// A contradiction between the record's key and its value; nil if there is none.
    fileprivate var problem: String? {
        if fields.key.isEmpty { return "the record has no key" }
        if isTombstone {
            return fields.version == 0 && fields.createRevision == 0 ? nil : "the record of a deletion has a version"
        }
        guard fields.modRevision == revision.main else {
            return "the record contains revision \(fields.modRevision)"
        }
        return fields.version >= 1 && (1...revision.main).contains(fields.createRevision)
            ? nil : "version \(fields.version), created at \(fields.createRevision), is not possible"
    }
}
