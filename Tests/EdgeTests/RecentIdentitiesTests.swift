import Primitives
import Testing
import X509

@testable import Edge

@Suite struct RecentIdentitiesTests {
    @Test func resultsAreThoseOfThePolicy() throws {
        let authorities = try TrustedAuthorities(file: Bytes(text: TestTLS.withoutKeys(TestIdentity.a)))
        let policy = CertificatePolicy(clientAuthorities: authorities, serverAuthorities: authorities)
        let identities = RecentIdentities<Bytes>(of: policy)
        let chains = [TestIdentity.a, TestIdentity.b].map {
            PEM.blocks(in: Bytes(text: TestTLS.withoutKeys($0))).map(\.contents)
        }
        var (acceptedCount, decodedCount) = (0, 0)
        for time in [TLSContext.unixSeconds(), 0, 1 << 40] {
            for party in [CertificatePolicy.Party.server(host: "127.0.0.1"), .server(host: "other")] {
                for chain in chains + chains {
                    let expected = policy.verify(chain, of: party, unixSeconds: time)
                    let result = identities.verify(Credentials(chain: chain, party: party), unixSeconds: time) {
                        decodedCount += 1
                        return chain[0]
                    }
                    #expect(result.map(\.identity) == expected && result.map(\.leaf) == expected.map { _ in chain[0] })
                    if case .success = expected { acceptedCount += 1 }
                }
            }
        }
        #expect(acceptedCount == 2 && decodedCount == 1)
    }
}
