import COpenSSL
import Glibc
import Testing

/// Exits with 0 if OpenSSL is usable in a handler that would follow its own. Handlers run in the reverse order of their
/// registration.
private func exitAfterUsingOpenSSL() {
    atexit { _exit(OPENSSL_init_crypto(0, nil) == 1 ? 0 : 1) }
    OPENSSL_init_crypto(UInt64(OPENSSL_INIT_ADD_ALL_DIGESTS), nil)
    exit(1)
}

@Suite struct ExitTests {
    @Test func openSSLRemainsUsableDuringTheExit() async {
        await #expect(processExitsWith: .success) { exitAfterUsingOpenSSL() }
    }
}
