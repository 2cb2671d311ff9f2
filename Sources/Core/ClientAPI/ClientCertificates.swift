package import Primitives

/// The certificates that a transport has verified.
package protocol ClientCertificates: AnyObject {
    /// Returns the common name in the certificate of a call's client; empty if the certificate has none, and nil if
    /// there is no verified certificate or the call has ended.
    func commonName(_ call: CallID) -> Bytes?
}
