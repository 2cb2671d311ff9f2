internal import Environment
package import Primitives

/// Writes one transaction to the file while readers continue. Each step is one disk operation.
///
/// The inputs are immutable: the newest state, the changes and the free pages. The committer does not modify the state
/// of the file's owner, so it can run on any thread, and a simulator can execute it step by step. The owner passes the
/// outcome to `BoltFile.finish(_:)`.
///
/// ```
/// plan -> grow -> write pages ... -> write checksums ... -> sync, sync -> write meta -> sync -> (truncate) -> outcome
/// ```
/// Failed operations are not retried (ordering rule 5). After an error the committer always fails with the same error.
/// The commit then stays unfinished, so the file accepts no further commit.
package struct BoltCommitter: Sendable {
    /// The result of a transaction.
    package struct Outcome: Sendable {
        /// The new durable state.
        let root: BoltMeta
        /// Pages that only older states refer to.
        let freed: [FreedRun]
        /// The remaining free pages.
        let remaining: PageRuns
        /// Size of the file in bytes.
        let fileByteCount: Int
        /// The result of the defragmentation slice; nil if no defragmentation is in progress.
        let relocation: RelocationResult?
    }

    private let input: CommitInput
    private let file: any DiskFile
    private let checksums: ChecksumFile?
    private(set) var plan: CommitPlan?
    private(set) var done = 0
    private var failure: BoltError?

    /// - Parameter failure: if it is not nil, every step throws this error.
    init(_ input: CommitInput, file: any DiskFile, checksums: ChecksumFile?, failure: BoltError? = nil) {
        self.input = input
        self.file = file
        self.checksums = checksums
        self.failure = failure
    }

    /// Executes all steps.
    package mutating func run() throws(BoltError) -> Outcome {
        while true {
            if let outcome = try step() { return outcome }
        }
    }

    /// Executes the next step: it plans the transaction or performs one disk operation.
    ///
    /// - Returns: the outcome after the last step, otherwise nil.
    package mutating func step() throws(BoltError) -> Outcome? {
        if let failure { throw failure }
        do throws(BoltError) {
            guard let plan else {
                plan = try CommitPlan(input)
                return nil
            }
            assertAlways(done < plan.effects.count, "the plan has further steps")
            try onDisk { () throws(DiskError) in try perform(plan.effects[done]) }
            done += 1
            return done == plan.effects.count ? plan.outcome : nil
        } catch {
            failure = error
            throw error
        }
    }

    private func perform(_ effect: CommitPlan.Effect) throws(DiskError) {
        switch effect {
        case .writePages(let bytes, let offset) where Canary.fullDisksIgnored.isChosen:
            try? file.write(bytes, at: offset)
        case .writePages(let bytes, let offset), .writeMeta(let bytes, let offset): try file.write(bytes, at: offset)
        case .writeChecksums(let bytes, let offset): try checksums?.file.write(bytes, at: offset)
        case .syncPages: if !Canary.metaBeforePages.isChosen { try file.sync() }
        case .syncMeta: try file.sync()
        case .syncChecksums: try checksums?.file.sync()
        case .grow(let byteCount), .truncate(let byteCount): try file.truncate(byteCount: byteCount)
        }
    }
}

/// The change of one record.
package struct BoltChange: Sendable {
    /// The key. It must not be empty.
    package var key: Bytes
    /// The new value; nil deletes the record.
    package var value: Bytes?

    package init(key: Bytes, value: Bytes?) {
        self.key = key
        self.value = value
    }
}

/// The changes of one transaction to one bucket. The bucket is created if it does not exist.
package struct BoltBucketChanges: Sendable {
    package var bucket: Bytes
    /// Invariant: strictly ascending in key order.
    package var changes: [BoltChange]
    /// Target fill of the pages of a split node, in percent (bbolt `DefaultFillPercent`). Use a low value for a bucket
    /// with inserts at random positions, and a high value for an append-only bucket.
    package var fillPercent: Int

    package init(bucket: Bytes, changes: [BoltChange], fillPercent: Int = 50) {
        self.bucket = bucket
        self.changes = changes
        self.fillPercent = fillPercent
    }
}

/// Provides the changes of a commit. The commit calls it on its own thread, because sorting the changes may block the
/// owner of the file for too long.
package protocol BoltChangeSource: Sendable {
    /// Returns the changes, sorted by bucket. Every call returns the same result.
    func sortedChanges() -> [BoltBucketChanges]
}

/// Changes that are already sorted.
struct SortedChanges: BoltChangeSource {
    let changes: [BoltBucketChanges]

    func sortedChanges() -> [BoltBucketChanges] { changes }
}
