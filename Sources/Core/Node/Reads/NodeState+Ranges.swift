internal import Apply
internal import Auth
internal import EtcdMessages
internal import MVCC
internal import Primitives

/// The beginning and the end of a range. `start` is its start time, by the stopwatch of `NodeMeasurements`.
extension NodeState {
    /// Checks the permissions of a read when it is executed.
    func checkRead(_ operation: @autoclosure () -> RaftOperation, _ sender: Sender) throws(MVCCError) {
        do throws(EtcdError) {
            try check(.operation(operation()), sender)
            // A signed token can be newer than this member's users and roles (etcd v3.6
            // `server/etcdserver/v3_server.go`, `doSerialize`).
            let auth = applier.auth
            if auth.isEnabled, case .user(_, let revision?) = sender, revision != auth.revision {
                throw EtcdError.authOldRevision
            }
        } catch {
            throw .etcd(error)
        }
    }

    /// Counts a completed range, and reports it if it was slow.
    func measureRange(_ cursor: borrowing RangeCursor, _ token: RequestToken, start: UInt64) {
        if let time = measurements.rangeEnded(succeeded: true, since: start) {
            let response = SlowRequest.Response(
                revision: cursor.headerRevision, byteCount: cursor.bodyByteCount, keyCount: cursor.recordCount)
            reportSlow(token, nanoseconds: time, .success(response))
        }
    }

    func rejectRange(_ token: RequestToken, _ error: MVCCError, start: UInt64) {
        if let time = measurements.rangeEnded(succeeded: false, since: start) {
            reportSlow(token, nanoseconds: time, .failure(error.etcdError))
        }
        reject(token, error.etcdError)
    }

    private func reportSlow(
        _ token: RequestToken, nanoseconds: UInt64, _ response: Result<SlowRequest.Response, EtcdError>
    ) {
        let slow = SlowRequest(request: .range(token), nanoseconds: nanoseconds, response: response)
        emit(.event(.slowRequest(slow)))
    }
}
