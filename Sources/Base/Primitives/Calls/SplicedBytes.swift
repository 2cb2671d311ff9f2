/// A byte string whose long parts are not copied. These loans refer to memory that the creator keeps valid.
///
/// ```
/// copied     a b c . . . d e . . . f
/// loans           [  1  ]   [  2  ]
/// ```
package struct SplicedBytes: Sendable {
    /// `@unchecked Sendable`: lent memory does not change.
    @safe
    private struct Loan: @unchecked Sendable {
        /// Number of copied bytes before the loan.
        let offset: Int
        let bytes: UnsafeRawBufferPointer
    }

    /// Approximate memory in bytes that describes a loan, here and in the gRPC core.
    private static let loanOverheadByteCount = 200
    private static let minKeptByteCount = 16 << 10

    /// The bytes between the loans. They may only be appended to.
    package var copied: Bytes = []
    private var loans: [Loan] = []
    package private(set) var lentByteCount = 0

    /// The storage of appended strings and of earlier segments, to which some loans refer.
    private var kept: [Bytes] = []
    private var keptByteCount = 0

    package init(_ bytes: Bytes = []) { copied = bytes }

    package var count: Int { copied.count + keptByteCount + lentByteCount }

    /// Memory in bytes that is needed to send the string.
    package var memoryByteCount: Int { copied.count + keptByteCount + loans.count * Self.loanOverheadByteCount }

    /// Appends another string. A long one keeps its storage, so that the total is never copied.
    package mutating func append(_ other: SplicedBytes) {
        if other.copied.count < Self.minKeptByteCount {
            let start = copied.count
            copied += other.copied
            for loan in other.loans { unsafe loans.append(Loan(offset: start + loan.offset, bytes: loan.bytes)) }
        } else {
            keep(other)
        }
        kept += other.kept
        keptByteCount += other.keptByteCount
        lentByteCount += other.lentByteCount
    }

    /// Appends bytes that stay valid and unchanged as long as the string is used.
    package mutating func append(lent bytes: UnsafeRawBufferPointer) {
        unsafe loans.append(Loan(offset: copied.count, bytes: bytes))
        lentByteCount += bytes.count
    }

    /// Continues in new storage for a number of bytes, so that further growth never copies the string so far.
    package mutating func beginSegment(capacity: Int) {
        let firstInside = loans.partitioningIndex { $0.offset > 0 }
        var ended = SplicedBytes(exchange(&copied, with: []))
        ended.loans = Array(loans[firstInside...])
        loans.removeSubrange(firstInside...)
        keep(ended)
        copied.reserveCapacity(capacity)
    }

    /// Appends the parts of a string as loans. Their addresses stay valid, because its own storage is retained and
    /// never changed.
    private mutating func keep(_ other: SplicedBytes) {
        let start = copied.count
        unsafe other.forEachPart { unsafe loans.append(Loan(offset: start, bytes: $0)) }
        kept.append(other.copied)
        keptByteCount += other.copied.count
    }

    /// Frees reserved memory if there is more of it than growth by doubling leaves. It is resident if the C library
    /// has reused freed memory for it.
    package mutating func freeUnusedMemory() {
        guard copied.capacity - copied.count > max(copied.count, Self.minKeptByteCount) else { return }
        copied = unsafe Bytes(copying: copied.span.bytes)
    }

    /// Visits the parts in order. Their addresses are valid as long as the string exists unchanged.
    package func forEachPart(_ visit: (UnsafeRawBufferPointer) -> Void) {
        unsafe copied.withUnsafeBytes { copied in
            var start = 0
            for loan in loans {
                if start < loan.offset { unsafe visit(UnsafeRawBufferPointer(rebasing: copied[start..<loan.offset])) }
                unsafe visit(loan.bytes)
                start = loan.offset
            }
            unsafe visit(UnsafeRawBufferPointer(rebasing: copied[start...]))
        }
    }

    /// Returns the whole string.
    package func joined(after prefix: Bytes = []) -> Bytes {
        if loans.isEmpty, prefix.isEmpty { return copied }
        var bytes = prefix
        bytes.reserveCapacity(prefix.count + count)
        unsafe forEachPart { unsafe bytes.append(contentsOf: $0) }
        return bytes
    }
}

/// The part of the budget for responses that a message uses, as long as this object exists.
package final class ResponseCharge: Sendable {
    /// A report to the budget.
    package enum Event: Sendable {
        /// The message was converted, and now needs this number of bytes.
        case resized(Int)
        case released
    }

    private let report: @Sendable (Event) -> Void

    /// - Parameter report: Called on any thread.
    package init(report: @escaping @Sendable (Event) -> Void) { self.report = report }

    deinit { report(.released) }

    package func resize(to byteCount: Int) { report(.resized(byteCount)) }
}

/// The body of a large message. A transport retains it until the last byte is sent or discarded.
package final class LargeBody: Sendable {
    /// Valid only as long as the charge exists.
    package let bytes: SplicedBytes
    package let charge: ResponseCharge

    package init(_ bytes: SplicedBytes, charge: ResponseCharge) {
        self.bytes = bytes
        self.charge = charge
    }

    /// Returns a copy that stays valid.
    package func joined(after prefix: Bytes = []) -> Bytes {
        withExtendedLifetime(self) { bytes.joined(after: prefix) }
    }
}

extension Array where Element == UInt8 {
    /// Returns whether two arrays are copies of each other that need memory only once.
    package func sharesStorage(with other: Bytes) -> Bool {
        unsafe withUnsafeBytes { own in unsafe other.withUnsafeBytes { unsafe $0.baseAddress == own.baseAddress } }
    }
}
