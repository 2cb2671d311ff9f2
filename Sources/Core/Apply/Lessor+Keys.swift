internal import Auth
internal import MVCC
package import Primitives

extension Lessor: LeaseAttachments {}

extension Lessor: LeaseKeys {
    package func keys(attachedTo lease: LeaseID) -> AnySequence<Bytes> {
        self.lease(lease)?.unorderedKeys ?? AnySequence([])
    }
}
