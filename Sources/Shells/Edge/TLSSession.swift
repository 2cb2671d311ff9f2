internal import COpenSSL
internal import CPlatform
internal import Platform
internal import Primitives
internal import X509

/// The TLS state of one connection. OpenSSL reads and writes through the connection's `Socket`.
@safe
final class TLSSession {
    enum Handshake {
        case inProgress
        /// The identity is nil if the other side needs no certificate.
        case complete(CertificateIdentity?)
        case failed(NetworkError)
    }

    /// Maximum length in bytes of the content of a record (RFC 8446, section 5.1).
    private static let recordByteCount = 16_384
    /// Size in bytes of the encrypted output after which it is sent, although more follows.
    private static let flushByteCount = 3 * recordByteCount
    /// Maximum number of the socket's reads in a turn, which suffices for 64 KiB of data. OpenSSL would otherwise not
    /// return as long as records without data arrive.
    private static let maxReadCount = 5
    /// Maximum number of messages in a handshake, and of those such as key updates in a turn without data. It is Go's
    /// limit for useless records.
    private static let maxMessageCount = 16

    let ssl: OpaquePointer
    private let socket: Socket
    private let context: TLSContext
    /// nil after the handshake, so that old connections keep no replaced revocation lists in memory.
    private var configuration: TLSConfiguration?
    private let party: CertificatePolicy.Party
    /// The other side's certificates as it has sent them.
    private var chain: [Bytes] = []
    /// The decision about the certificates; nil until they have arrived.
    private var verdict: Result<CertificateIdentity, CertificateRejection>?
    /// The work of the current call of `read` or `continueHandshake`. The messages of a handshake count together.
    private var turn = (readCount: 0, messageCount: 0)
    /// Whether OpenSSL has waited for the socket since it last returned data.
    private var isStarved = false
    /// Whether a ClientHello has followed the handshake. OpenSSL rejects this renegotiation only with a warning.
    private var hasLateHello = false
    /// The result of the socket's last read if it was the end or an error.
    private var socketEnd: Connection.Input?
    /// The end of the input. OpenSSL must not be used after an error.
    private var inputEnd: Connection.Input?
    /// Size in bytes of the output that reads have caused since the socket last accepted everything.
    private var replyByteCount = 0
    private(set) var writeFailure: NetworkError?
    /// Memory in bytes that the steps of the handshake and the reads have added. It is exact until the first write.
    private(set) var addedByteCount = 0
    /// Memory in bytes of the other side's `VerifiedChain`, which the context keeps until the end.
    private(set) var chainByteCount = 0

    init(_ context: TLSContext, socket: Socket, party: CertificatePolicy.Party) {
        self.context = context
        self.socket = socket
        self.party = party
        let configuration = context.current()
        self.configuration = configuration
        guard let ssl = unsafe SSL_new(configuration.pointer), let transport = unsafe BIO_new(Self.transport) else {
            unreachable("OpenSSL has no memory")
        }
        unsafe self.ssl = ssl
        unsafe BIO_set_data(transport, Unmanaged.passUnretained(self).toOpaque())
        unsafe BIO_set_init(transport, 1)
        unsafe SSL_set_bio(ssl, transport, transport)
        unsafe SSL_set_msg_callback(ssl) { isSent, _, contentType, start, count, ssl, _ in
            guard isSent == 0, contentType == SSL3_RT_HANDSHAKE else { return }
            let message = unsafe UnsafeMutableRawBufferPointer(start: .init(mutating: start), count: count)
            unsafe TLSSession.owner(of: SSL_get_rbio(ssl)).received(message)
        }
        guard case .server(let host) = party else {
            unsafe SSL_set_accept_state(ssl)
            return
        }
        unsafe SSL_set_connect_state(ssl)
        // Only host names without a final dot can be in the message to the server (RFC 6066, section 3).
        if let host, !HostAddress.isNumeric(host) {
            var name = Bytes(host.utf8.dropLast(host.hasSuffix(".") ? 1 : 0)) + [0]
            unsafe SSL_ctrl(ssl, SSL_CTRL_SET_TLSEXT_HOSTNAME, Int(TLSEXT_NAMETYPE_host_name), &name)
        }
    }

    deinit {
        unsafe SSL_free(ssl)
    }

    /// Must be called before the socket is closed.
    func end() { context.forget(socket.descriptor) }

    // MARK: Handshake

    /// Continues the handshake with the socket's input.
    func continueHandshake() -> Handshake {
        ERR_clear_error()
        turn.readCount = 0
        let balance = martlet_openssl_balance()
        defer { addedByteCount += martlet_openssl_balance() - balance }
        let outcome = unsafe SSL_do_handshake(ssl)
        socket.flush()
        // A client ignores any number of `HelloRequest`s.
        guard turn.messageCount <= Self.maxMessageCount else { return .failed(Self.flood) }
        guard outcome == 1 else {
            switch end(after: outcome) {
            case nil: return .inProgress
            case .failed(let error)?:
                if case .failure(let rejection)? = verdict { return .failed(.tls("\(rejection)")) }
                return .failed(error)
            default: return .failed(.closed)
            }
        }
        isStarved = false
        freeReceivedLists()
        guard let configuration = configuration.take() else { return .failed(.tls("tls: repeated handshake")) }
        guard configuration.verifiesOtherSide else { return .complete(nil) }
        guard case .success(let identity)? = verdict.take() else {
            return .failed(.tls("tls: the certificate was not verified"))
        }
        chain = []
        if let verified = identity.chain {
            // The other side can delay the end of its handshake until after a revocation.
            let version = context.store.current(needsIdentity: false)
            if version.policyNumber != configuration.version.policyNumber,
                let rejection = version.certificates.policy.rejection(
                    of: verified, unixSeconds: TLSContext.unixSeconds())
            {
                return .failed(.tls("\(rejection)"))
            }
            context.remember(socket.descriptor, verified, policyNumber: version.policyNumber)
            chainByteCount = verified.byteCount
        }
        return .complete(identity)
    }

    /// Frees the lists that OpenSSL has parsed from the other side's messages. It would keep them for the whole
    /// connection, in up to 50 times their encoded size.
    private func freeReceivedLists() {
        func empty(_ list: OpaquePointer?, _ free: (OpaquePointer?) -> Void) {
            guard unsafe OPENSSL_sk_num(list) > 0 else { return }
            while let element = unsafe OPENSSL_sk_pop(list) { unsafe free(OpaquePointer(element)) }
            // This shrinks the list's array.
            unsafe OPENSSL_sk_reserve(list, 0)
        }
        func statusRequestList(_ command: Int32) -> OpaquePointer? {
            var list: OpaquePointer?
            unsafe SSL_ctrl(ssl, command, 0, &list)
            return unsafe list
        }
        unsafe empty(SSL_get_peer_cert_chain(ssl), X509_free)
        unsafe empty(SSL_get0_peer_CA_list(ssl), X509_NAME_free)
        unsafe empty(statusRequestList(SSL_CTRL_GET_TLSEXT_STATUS_REQ_IDS), OCSP_RESPID_free)
        unsafe empty(statusRequestList(SSL_CTRL_GET_TLSEXT_STATUS_REQ_EXTS), X509_EXTENSION_free)
        // The cipher suites are constants.
        unsafe empty(SSL_get_client_ciphers(ssl)) { _ in }
    }

    /// Counts a message of the handshake protocol, and keeps the certificates. OpenSSL's copies can have another
    /// encoding.
    ///
    /// Only this callback precedes OpenSSL's parser, and it cannot end the handshake. It therefore erases a rejected
    /// message in OpenSSL's buffer, which causes the alert `decode error`.
    private func received(_ message: UnsafeMutableRawBufferPointer) {
        turn.messageCount += 1
        if configuration == nil, unsafe message.first == UInt8(SSL3_MT_CLIENT_HELLO) { hasLateHello = true }
        // OpenSSL reports a message only if it is valid in the current state, so there is at most one with
        // certificates.
        guard unsafe message.first == UInt8(SSL3_MT_CERTIFICATE) else { return }
        let body = unsafe UnsafeMutableRawBufferPointer(rebasing: message.dropFirst(Int(SSL3_HM_HEADER_LENGTH)))
        switch unsafe CertificateMessage.chain(in: Bytes(body), isTLS13: SSL_version(ssl) == TLS1_3_VERSION) {
        case .success(let certificates): chain = certificates
        case .failure(let rejection):
            verdict = .failure(rejection)
            unsafe body.initializeMemory(as: UInt8.self, repeating: 0)
        }
    }

    /// Decides about the other side's certificates, in place of OpenSSL's verification.
    static func verify(_ store: OpaquePointer?) -> Int32 {
        let ssl = unsafe OpaquePointer(X509_STORE_CTX_get_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx()))
        let session = unsafe owner(of: SSL_get_rbio(ssl))
        let credentials = Credentials(chain: session.chain, party: session.party)
        guard let configuration = session.configuration else { return 0 }
        let result = configuration.identities.verify(credentials, unixSeconds: TLSContext.unixSeconds()) {
            unsafe OpenSSLLeaf(of: store, party: session.party)
        }
        session.verdict = result.map(\.identity)
        guard case .success(let accepted) = result else {
            // This error selects the alert `bad certificate`.
            unsafe X509_STORE_CTX_set_error(store, X509_V_ERR_CERT_REJECTED)
            return 0
        }
        unsafe accepted.leaf.replaceLeaf(of: store)
        return 1
    }

    // MARK: Input

    /// Whether a read may return something although the socket has no input.
    var mayHaveInput: Bool { unsafe inputEnd != nil || !isStarved && SSL_has_pending(ssl) == 1 }

    func read(into buffer: UnsafeMutableRawBufferPointer) -> Connection.Input {
        // `SSL_get_error` would report an error that other code has left on this thread.
        if ERR_peek_error() != 0 { ERR_clear_error() }
        let balance = martlet_openssl_balance()
        defer { addedByteCount += martlet_openssl_balance() - balance }
        var total = 0
        turn = (0, 0)
        while inputEnd == nil, total < buffer.count, turn.messageCount <= Self.maxMessageCount,
            socket.mayHaveInput || mayHaveInput
        {
            isStarved = false
            let (unsentCount, messageCount) = (socket.unsentByteCount, turn.messageCount)
            let count = unsafe SSL_read(ssl, buffer.baseAddress?.advanced(by: total), Int32(buffer.count - total))
            if count <= 0 { inputEnd = end(after: count) }
            if socket.unsentByteCount > unsentCount { replied(after: unsentCount) }
            if turn.messageCount - messageCount > Self.maxMessageCount { inputEnd = .failed(Self.flood) }
            guard count > 0 else { break }
            total += Int(count)
        }
        // A client's only valid message is a key update of five bytes. OpenSSL keeps the memory of any other, even if
        // it is incomplete or rejected. Earlier data is dropped, so that the connection does not wait in a queue.
        if case .client = party, unsafe hasLateHello || SSL_in_init(ssl) == 1 {
            let failure = Connection.Input.failed(writeFailure ?? .tls("tls: unexpected message after the handshake"))
            inputEnd = failure
            return failure
        }
        return total > 0 ? .bytes(total) : inputEnd ?? .wouldBlock
    }

    private static var flood: NetworkError { .tls("tls: too many unexpected messages") }

    /// Reads from the socket for OpenSSL. Returns `wouldBlock` at a limit; the owner reads again while `mayHaveInput`
    /// is true.
    private func readSocket(into buffer: UnsafeMutableRawBufferPointer) -> Connection.Input {
        guard turn.readCount < Self.maxReadCount, turn.messageCount <= Self.maxMessageCount else { return .wouldBlock }
        turn.readCount += 1
        return unsafe socket.read(into: buffer)
    }

    /// Limits the alerts for a client that does not read them.
    private func replied(after unsentCount: Int) {
        replyByteCount = (unsentCount == 0 ? 0 : replyByteCount) + socket.unsentByteCount - unsentCount
        if replyByteCount > Self.recordByteCount { inputEnd = .failed(Self.flood) }
        socket.flush()
    }

    /// Returns the reason why an operation has no result; nil if it can continue with further input.
    private func end(after outcome: Int32) -> Connection.Input? {
        defer { ERR_clear_error() }
        switch unsafe SSL_get_error(ssl, outcome) {
        case SSL_ERROR_WANT_READ: return socketEnd
        case SSL_ERROR_ZERO_RETURN: return .end
        default:
            let error = NetworkError.tls(Self.reason(ERR_peek_error()))
            writeFailure = error
            return .failed(error)
        }
    }

    /// Returns the text of OpenSSL's error, with Go's wording for an alert of the other side.
    static func reason(_ code: UInt) -> String {
        let text = unsafe ERR_reason_error_string(code).map { unsafe String(cString: $0) } ?? "internal error"
        guard let alert = text.firstRange(of: " alert ")?.upperBound else { return "tls: " + text }
        return "remote error: tls: " + text[alert...]
    }

    // MARK: Output

    func write(_ bytes: UnsafeRawBufferPointer) {
        unsafe encrypt(bytes)
        socket.flush()
    }

    /// Encrypts parts into full records, and sends them.
    func write(_ parts: [UnsafeRawBufferPointer]) {
        defer { socket.flush() }
        unsafe withUnsafeTemporaryAllocation(byteCount: Self.recordByteCount, alignment: 1) { record in
            var count = 0
            for index in unsafe parts.indices {
                var rest = unsafe parts[index][...]
                while unsafe !rest.isEmpty {
                    let chunk = unsafe UnsafeRawBufferPointer(rebasing: rest.prefix(record.count - count))
                    unsafe rest = rest.dropFirst(chunk.count)
                    unsafe UnsafeMutableRawBufferPointer(rebasing: record[count...]).copyMemory(from: chunk)
                    count = (count + chunk.count) % record.count
                    if count == 0 { unsafe encrypt(UnsafeRawBufferPointer(record)) }
                }
            }
            unsafe encrypt(UnsafeRawBufferPointer(rebasing: record[..<count]))
        }
    }

    private func encrypt(_ bytes: UnsafeRawBufferPointer) {
        guard writeFailure == nil, unsafe !bytes.isEmpty else { return }
        var count = 0
        // The transport accepts all output, so a write is never partial.
        if unsafe SSL_write_ex(ssl, bytes.baseAddress, bytes.count, &count) != 1 {
            writeFailure = .tls(Self.reason(ERR_peek_error()))
            ERR_clear_error()
        }
    }

    /// Adds the alert `close_notify` to the output, once.
    func notifyOfClose() {
        guard writeFailure == nil, unsafe SSL_is_init_finished(ssl) == 1,
            unsafe SSL_get_shutdown(ssl) & SSL_SENT_SHUTDOWN == 0
        else { return }
        if unsafe SSL_shutdown(ssl) < 0 { ERR_clear_error() }
    }

    // MARK: Transport

    private static func owner(of transport: OpaquePointer?) -> TLSSession {
        unsafe Unmanaged<TLSSession>.fromOpaque(BIO_get_data(transport)).takeUnretainedValue()
    }

    /// The functions through which OpenSSL uses the socket.
    nonisolated(unsafe) private static let transport: OpaquePointer? = {
        let method = unsafe BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "martlet")
        unsafe BIO_meth_set_read(method) { transport, start, capacity in
            let session = unsafe TLSSession.owner(of: transport)
            let input = unsafe session.readSocket(
                into: UnsafeMutableRawBufferPointer(start: start, count: Int(capacity)))
            unsafe BIO_clear_flags(transport, martlet_bio_retry_read)
            switch input {
            case .bytes(let count): return Int32(count)
            case .wouldBlock: session.isStarved = true
            // OpenSSL would treat an end without `close_notify` as an error, after which no response could be sent.
            case .end, .failed: session.socketEnd = input
            }
            unsafe BIO_set_flags(transport, martlet_bio_retry_read)
            return -1
        }
        unsafe BIO_meth_set_write(method) { transport, start, count in
            let socket = unsafe TLSSession.owner(of: transport).socket
            unsafe socket.append(UnsafeRawBufferPointer(start: start, count: Int(count)))
            if socket.unsentByteCount >= TLSSession.flushByteCount { socket.flush() }
            return count
        }
        unsafe BIO_meth_set_ctrl(method) { _, command, _, _ in command == BIO_CTRL_FLUSH ? 1 : 0 }
        return unsafe method
    }()
}
