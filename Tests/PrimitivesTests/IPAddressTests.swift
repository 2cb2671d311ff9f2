import Primitives
import Testing

@Suite struct IPAddressTests {
    @Test func textsAreParsedAndWritten() {
        for text in ["1.2.3.4", "::", "::1", "1::", "1:0:2::3", "1::2:0:0:3:4", "1:2:3:4:5:6:7:8"] {
            #expect(IPAddress(text)?.description == text)
        }
        for text in [
            "", "1.2.3", "1.2.3.256", ":::", "1::2::3", "1:2:3:4::5:6:7:8", "::1%a", "1.2.3.4::", "::00001", "::1:",
        ] {
            #expect(IPAddress(text) == nil)
        }
    }
}
