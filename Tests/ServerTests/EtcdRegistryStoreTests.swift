import Testing

@testable import Server

@Suite struct EtcdRegistryStoreTests {
    @Test(arguments: ["unix://", "a", "a:b"])
    func malformedEndpoints(endpoint: String) {
        let settings = RegistrySettings(endpoints: [endpoint], token: "tok")
        #expect(throws: BootstrapError.self) { try EtcdRegistryStore(settings) }
    }
}
