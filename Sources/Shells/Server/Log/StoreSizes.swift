internal import Logging
internal import Node

/// Sizes of the backend for the log, with etcd's fields (etcd v3.6 `server/storage/backend/backend.go`).
struct StoreSizes {
    let byteCount: Int
    /// Size without free pages.
    let inUseByteCount: Int

    init(of status: NodeStatus) {
        byteCount = status.sizeByteCount
        inUseByteCount = status.sizeInUseByteCount
    }

    var fields: Logger.Metadata {
        [
            "current-db-size-bytes": .stringConvertible(byteCount), "current-db-size": "\(GoText.size(byteCount))",
            "current-db-size-in-use-bytes": .stringConvertible(inUseByteCount),
            "current-db-size-in-use": "\(GoText.size(inUseByteCount))",
        ]
    }
}
