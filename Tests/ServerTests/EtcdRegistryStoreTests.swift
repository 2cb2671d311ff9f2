import Testing

@testable import Server

@Suite struct EtcdRegistryStoreTests {
    @Test(arguments: ["unix:///x", "a", "a:b"])
    func unsupportedEndpoints(endpoint: String) {
        let settings = RegistrySettings(endpoints: [endpoint], token: "tok")
        #expect(throws: BootstrapError.self) { try EtcdRegistryStore(settings) }
    }
}
