package import Primitives

/// The certificates that a transport has verified.
package protocol ClientCertificates: AnyObject {
    /// Returns the common name in the certificate of a call's client; empty if the certificate has none, and nil if
    /// there is no verified certificate or the call has ended.
    func commonName(_ call: CallID) -> Bytes?
}

/// The sources of a member's calls. The ID of a call selects its transport.
///
/// ```
/// gRPC clients ───────────────────> GRPCServer ────────┐
/// HTTP server ─── GatewayEvent ───> GatewayTransport ──┴──> EtcdServices
/// ```
/// The services treat both alike, so permissions, the audit log and the request statistics apply to all calls.
package struct Transports {
    let grpc: any CallTransport
    private let certificates: (any ClientCertificates)?
    private let gateway: GatewayTransport?

    /// - Parameter certificates: The certificates of the gRPC clients; nil if they have none.
    package init(
        grpc: any CallTransport, certificates: (any ClientCertificates)? = nil, gateway: GatewayTransport? = nil
    ) {
        self.grpc = grpc
        self.certificates = certificates
        self.gateway = gateway
    }

    subscript(call: CallID) -> any CallTransport {
        guard call.isGateway, let gateway else { return grpc }
        return gateway
    }

    var openCalls: [CallID] { grpc.openCalls + (gateway?.openCalls ?? []) }

    func commonName(_ call: CallID) -> Bytes? {
        call.isGateway ? gateway?.commonName(call) : certificates?.commonName(call)
    }
}
