internal import Primitives

/// The types of DNS records that can be looked up.
enum RecordType: UInt16 {
    case ipv4Address = 1
    case pointer = 12
    case ipv6Address = 28
    case service = 33
}

/// The data of a DNS record. Names have no final dot.
enum Record: Equatable {
    /// An address with 4 or 16 bytes.
    case address(Bytes)
    case pointer(String)
    case service(ServiceRecord)
}

/// A DNS SRV record, which contains the location of a service (RFC 2782).
package struct ServiceRecord: Equatable, Sendable {
    /// Priority. Records with lower values are tried first.
    package var priority: UInt16
    /// Relative weight among records with the same priority. Records with higher values are preferred.
    package var weight: UInt16
    package var port: UInt16
    /// Fully qualified host name without the trailing dot.
    package var target: String

    package init(priority: UInt16, weight: UInt16, port: UInt16, target: String) {
        self.priority = priority
        self.weight = weight
        self.port = port
        self.target = target
    }

    /// Returns whether this record is tried before another one.
    func precedes(_ other: ServiceRecord) -> Bool {
        (priority, other.weight, target, port) < (other.priority, weight, other.target, other.port)
    }
}
