import Testing

@testable import martlet

@Suite struct YAMLNodeTests {
    @Test(arguments: [
        ("12", 12), ("-1_000", -1000), ("0x1F", 31), ("017", 15), ("0o17", 15), ("0b11", 3), ("0", 0), ("!!int '5'", 5),
    ])
    func integers(text: String, value: Int) throws { #expect(try YAMLNode(parsing: text).int == value) }

    @Test(arguments: ["'12'", "!!str 12", "\"true\"", "''", "1.2.3", "nan", "_1", "0x-1", "e", "10s"])
    func strings(text: String) throws {
        let node = try YAMLNode(parsing: text)
        #expect(node.string != nil && node.int == nil && node.float == nil && node.bool == nil && !node.isNull)
    }

    @Test func aliasesHaveTheValueOfTheirAnchor() throws {
        let pairs = try #require(YAMLNode(parsing: "a: &x {b: &y [&z yes]}\nc: *x\nd: *y\ne: *z").mapping)
        #expect(
            pairs[1].value.mapping?.first?.key == "b" && pairs[2].value.sequence?.count == 1
                && pairs[3].value.bool == true)
    }

    @Test(arguments: ["a: [", "a: *x", "&x [*x]", "a: 1\na: 2", "a: \u{1}", String(repeating: "[", count: 1000)])
    func malformedDocumentsAreRejected(text: String) {
        #expect(throws: YAMLNode.SyntaxError.self) { try YAMLNode(parsing: text) }
    }
}
