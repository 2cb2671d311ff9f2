import Primitives
import Testing

@testable import X509

@Suite struct CertificateMessageTests {
    private let certificate = TestCertificate("leaf").selfSigned

    private func body(_ chain: [Bytes], isTLS13: Bool) -> Bytes {
        func vector(_ bytes: Bytes) -> Bytes {
            [16, 8, 0].map { UInt8(truncatingIfNeeded: bytes.count >> $0) } + bytes
        }
        return (isTLS13 ? [0] : []) + vector(chain.flatMap { vector($0) + (isTLS13 ? [0, 0] : []) })
    }

    @Test(arguments: [false, true]) func limits(isTLS13: Bool) {
        func rejection(_ chain: [Bytes]) -> CertificateRejection? {
            switch CertificateMessage.chain(in: body(chain, isTLS13: isTLS13), isTLS13: isTLS13) {
            case .failure(let rejection): return rejection
            case .success(let found):
                #expect(found == chain)
                return nil
            }
        }
        let longest = Array(repeating: certificate, count: CertificateMessage.maxCount)
        #expect(rejection([]) == nil && rejection(longest) == nil)
        #expect(rejection(longest + [certificate]) == .tooManyCertificates)
        let known = Bytes(ObjectID.ellipticCurve.bytes)
        #expect(
            rejection([certificate, certificate.replacing(known, with: known.dropLast() + [99])]) == .unsupportedKey)
        #expect(rejection([certificate, certificate.dropLast()]) != nil)
    }

    @Test(arguments: [false, true]) func truncatedMessagesAreRejected(isTLS13: Bool) {
        let body = body([certificate, certificate], isTLS13: isTLS13)
        for count in body.indices {
            #expect((try? CertificateMessage.chain(in: Bytes(body[..<count]), isTLS13: isTLS13).get()) == nil)
        }
    }
}
