package import Primitives

/// Reads single records from an immutable view of the `key` bucket. Only one thread at a time may use it.
package final class RecordReader {
    let view: StoreView
    private let reader: BucketReader

    init(_ view: StoreView) {
        self.view = view
        reader = BucketReader(view.base, bucket: Bucket.key.name)
    }

    /// Calls `visit` with the record stored under `key`, without copying the record.
    ///
    /// - Returns: the result of `visit`, or nil if the key does not exist.
    package func withRecord<Result>(key: Bytes, _ visit: (RawSpan) -> Result) throws(StoreError) -> Result? {
        try view.withRecord(key: key, reader, visit)
    }
}
