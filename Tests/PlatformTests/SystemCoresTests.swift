import Testing

@testable import Platform

@Suite struct SystemCoresTests {
    @Test(
        arguments: [
            ("max 100000\n", nil), ("-1\n100000\n", nil), ("", nil), ("450000 100000\n", 4), ("5000\n100000\n", 1),
        ] as [(String, Int?)])
    func limitsOfContainers(text: String, count: Int?) { #expect(SystemCores.limit(in: text) == count) }
}
