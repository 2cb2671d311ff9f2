import Glibc
import Testing

@testable import HTTP

private typealias ThreadBody = @convention(c) (UnsafeMutableRawPointer?) -> UnsafeMutableRawPointer?

/// Runs a function on three threads in a copy of this process, and returns the wait status of the copy.
private func statusOfCopy(running body: ThreadBody) -> Int32 {
    // Swift hides `fork`. It is safe in an exit test, whose other threads are idle.
    let child = unsafeBitCast(dlsym(nil, "fork"), to: (@convention(c) () -> pid_t).self)()
    guard child == 0 else {
        var status: Int32 = -1
        waitpid(child, &status, 0)
        return status
    }
    // A backtrace would take many seconds.
    signal(SIGSEGV, SIG_DFL)
    var threads = [pthread_t](repeating: 0, count: 3)
    for index in threads.indices where pthread_create(&threads[index], nil, body, nil) != 0 { _exit(1) }
    for thread in threads { pthread_join(thread, nil) }
    _exit(0)
}

@Suite struct HTTP1DecoderTests {
    /// Only the first use of a type creates its metadata, so each attempt needs a new process.
    @Test(arguments: [false, true]) func threadsCreateTheirFirstDecodersAtOnce(forRequests: Bool) async {
        await #expect(processExitsWith: .success) { [forRequests = forRequests as Bool] in
            let server: ThreadBody = { _ in
                _ = HTTP1Decoder.forRequests(maxHeaderByteCount: 1024)
                return nil
            }
            let client: ThreadBody = { _ in
                _ = HTTP1Decoder.forResponses()
                return nil
            }
            let failureCount = (0..<1000).count { _ in statusOfCopy(running: forRequests ? server : client) != 0 }
            #expect(failureCount == 0)
        }
    }
}
