internal import X509

extension Connection {
    /// Starts or continues a TLS handshake on a connection from `pair`, for the fuzzer. Returns true once it is
    /// complete.
    package func continueHandshake(_ context: TLSContext, asServer: Bool) throws(NetworkError) -> Bool {
        guard !isClosed else { throw .closed }
        let session =
            tls ?? TLSSession(context, socket: socket, party: asServer ? .client(address: nil) : .server(host: nil))
        tls = session
        switch session.continueHandshake() {
        case .inProgress: return false
        case .complete: return true
        case .failed(let error): throw error
        }
    }
}
