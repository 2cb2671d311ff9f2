package import Primitives
package import Store

/// A parsed record of the `key` bucket.
package struct BucketRecord {
    package let revision: Revision
    package let isTombstone: Bool
    let fields: StoredKeyValue

    /// - Throws: `.corrupt` if the key is not a revision or the value is not a `KeyValue`.
    package init(key: RawSpan, value: RawSpan) throws(StoreError) {
        guard let (revision, isTombstone) = unsafe key.withUnsafeBytes({ unsafe Revision.parse(bucketKey: $0) }) else {
            throw .corrupt("a key in bucket key is not a revision")
        }
        let fitsIndex = revision.main <= KeyChange.greatestMain && (0...KeyChange.greatestSub).contains(revision.sub)
        // Records before revision 1 are not indexed.
        guard fitsIndex || revision.main < 1 else { throw .corrupt("revision \(revision) is out of bounds") }
        guard let fields = StoredKeyValue(value) else {
            throw .corrupt("the record of revision \(revision) is not a KeyValue")
        }
        self.revision = revision
        self.isTombstone = isTombstone
        self.fields = fields
    }

    /// Returns a copy of the changed key.
    ///
    /// - Parameter value: The value that the record was parsed from.
    package func name(in value: RawSpan) -> Bytes {
        Bytes(copying: value.extracting(fields.key))
    }
}

extension Store {
    /// Visits the records of the `key` bucket until `visit` returns false or throws.
    func scanRecords(
        from lower: Bytes, to upper: Bytes?, _ visit: (RawSpan, RawSpan) throws(StoreError) -> Bool
    ) throws(MVCCError) {
        let view = sharedView()
        defer { release(view) }
        try view.scanRecords(from: lower, to: upper, visit)
    }
}

extension StoreView {
    /// Visits the records of the `key` bucket until `visit` returns false or throws.
    func scanRecords(
        from lower: Bytes, to upper: Bytes?, _ visit: (RawSpan, RawSpan) throws(StoreError) -> Bool
    ) throws(MVCCError) {
        var problem: StoreError?
        do throws(StoreError) {
            try scan(.key, from: lower, to: upper) { key, value in
                do throws(StoreError) {
                    return try visit(key, value)
                } catch {
                    problem = error
                    return false
                }
            }
            if let problem { throw problem }
        } catch {
            throw .store(error)
        }
    }
}

/// The positions of the fields in a stored `mvccpb.KeyValue`, and the values of its numeric fields.
///
/// Responses contain stored records unchanged, so the messages are not decoded completely.
struct StoredKeyValue {
    private(set) var key = 0..<0
    private(set) var createRevision: Int64 = 0
    private(set) var modRevision: Int64 = 0
    private(set) var version: Int64 = 0
    private(set) var value = 0..<0
    private(set) var lease: Int64 = 0
    /// The position of the value with its tag and length; empty if there is no value.
    private(set) var valueField = 0..<0
    /// The position of the lease with its tag; empty if there is no lease.
    private(set) var leaseField = 0..<0

    /// Returns nil if the record is not a `KeyValue`. An empty record is valid: etcdutl writes one to increase the
    /// revision of a restored snapshot.
    init?(_ record: RawSpan) {
        var position = 0
        while position < record.byteCount {
            let start = position
            guard let tag = record.varint(at: &position) else { return nil }
            switch (tag >> 3, tag & 7) {
            case (1, 2), (5, 2):
                guard let length = record.varint(at: &position), length <= record.byteCount - position else {
                    return nil
                }
                let content = position..<position + Int(length)
                position = content.upperBound
                if tag >> 3 == 1 {
                    key = content
                } else {
                    value = content
                    valueField = start..<position
                }
            case (2, 0), (3, 0), (4, 0), (6, 0):
                guard let number = record.varint(at: &position) else { return nil }
                set(tag >> 3, Int64(bitPattern: number), field: start..<position)
            default:
                return nil
            }
        }
    }

    init?(_ record: Bytes) {
        unsafe self.init(record.span.bytes)
    }

    private mutating func set(_ field: UInt64, _ number: Int64, field range: Range<Int>) {
        switch field {
        case 2: createRevision = number
        case 3: modRevision = number
        case 4: version = number
        default:
            lease = number
            leaseField = range
        }
    }
}

/// Protocol Buffers encoding for responses. Responses contain stored records unchanged, so they are assembled here
/// without the message encoder.
extension Array where Element == UInt8 {
    mutating func appendField(_ number: UInt8, varint value: UInt64) {
        append(number << 3)
        append(varint: value)
    }

    /// Appends the tag and length of a length-delimited field. The caller appends the content.
    mutating func appendField(_ number: UInt8, contentByteCount: Int) {
        append(number << 3 | 2)
        append(varint: UInt64(contentByteCount))
    }

    mutating func appendField(_ number: UInt8, content: Bytes) {
        appendField(number, contentByteCount: content.count)
        append(contentsOf: content)
    }

    mutating func append(contentsOf span: RawSpan) {
        unsafe span.withUnsafeBytes { unsafe append(contentsOf: $0) }
    }
}
