import Primitives
import Testing

@testable import DNS

/// Requests, and complete and malformed responses.
@Suite struct QuestionTests {
    private func question(_ type: RecordType) throws -> Question {
        Question(id: 7, name: try #require(DomainName("a.test")), type: type)
    }

    private func result(_ type: RecordType, flags: Int = 0x8180, _ answers: [Bytes] = [], additional: [Bytes] = [])
        throws -> Question.Response?
    {
        let question = try question(type)
        let message = response(to: question.request(usesEDNS: true), flags: flags, answers, additional: additional)
        return question.response(in: message, isDatagram: true)
    }

    @Test func requests() throws {
        let (question, body) = (try question(.service), encoded("a.test") + encoded(33, 1))
        #expect(question.request(usesEDNS: false) == encoded(7, 0x100, 1, 0, 0, 0) + body)
        let option = [0] + encoded(41, 1232, 0, 0, 0)
        #expect(question.request(usesEDNS: true) == encoded(7, 0x100, 1, 0, 0, 1) + body + option)
    }

    @Test func namesAreExpandedAndAliasesSkipped() throws {
        // Position 14 is `test` in the question.
        let answers = [record(5, encoded("other.test")), record(33, encoded(1, 5, 2380) + [1, 0x62, 0xC0, 14])]
        let service = ServiceRecord(priority: 1, weight: 5, port: 2380, target: "b.test")
        #expect(try result(.service, answers) == .records([.service(service)]))
        #expect(try result(.service, [answers[0]]) == .missing)
    }

    @Test func aDotInALabelIsEscaped() throws {
        #expect(try result(.pointer, [record(12, [3] + "a.b".utf8 + encoded("c"))]) == .records([.pointer("a\\.b.c")]))
    }

    @Test func codesAndFlags() throws {
        let address = [record(1, [1, 2, 3, 4])]
        #expect(try result(.ipv4Address, flags: 0x8183, address) == .missing)
        #expect(try result(.ipv4Address, flags: 0x8380, address) == .truncated)
        for code in [2, 5, 9] { #expect(try result(.ipv4Address, flags: 0x8180 | code) == .failed(.serverFailure)) }
        for code in [1, 4] { #expect(try result(.ipv4Address, flags: 0x8180 | code) == .unsupported) }
        #expect(try result(.ipv4Address, additional: [record(41, [], owner: [0], extendedCode: 1)]) == .unsupported)
        #expect(try result(.ipv4Address, flags: 0x8100) == .failed(.lameReferral))
        #expect(try result(.ipv4Address, flags: 0x8500) == .missing)
        #expect(try question(.pointer).response(in: encoded(7, 0x8181, 0, 0, 0, 0), isDatagram: true) == .unsupported)
    }

    @Test func onlyTheSameQuestionHasAResponse() throws {
        let question = try question(.ipv4Address)
        let message = response(to: question.request(usesEDNS: false))
        func result(changing position: Int, by bits: UInt8) -> Question.Response? {
            var changed = message
            changed[position] ^= bits
            return question.response(in: changed, isDatagram: true)
        }
        for position in [0, 1, 4, 5] + Array(12..<message.count) { #expect(result(changing: position, by: 2) == nil) }
        #expect(result(changing: 2, by: 0x80) == nil)
        #expect(result(changing: 13, by: 0x20) == .missing)
    }

    @Test func anIncompleteResponseKeepsOnlyAddresses() throws {
        for (type, data) in [(RecordType.ipv4Address, [1, 2, 3, 4]), (.service, encoded(1, 1, 1) + encoded("b"))] {
            let (question, answer) = (try question(type), record(Int(type.rawValue), data))
            let message = response(to: question.request(usesEDNS: false), [answer, answer])
            for count in message.count - 2 * answer.count..<message.count {
                let isUsable = type == .ipv4Address && count >= message.count - answer.count
                let result = question.response(in: Bytes(message[..<count]), isDatagram: true)
                #expect(result == (isUsable ? .records([.address(data)]) : .failed(.malformedResponse)))
            }
        }
    }

    /// The data of the record begins at position 36.
    @Test(arguments: [
        [0xC0, 36], [1, 0x61, 0xC0, 36], [0xFF, 0xFF], [0x80], encoded(String(repeating: "abcdefg.", count: 32)),
        encoded("a") + [0], [],
    ])
    func invalidNames(data: Bytes) throws {
        #expect(try result(.pointer, [record(12, data)]) == .failed(.malformedResponse))
    }

    @Test func hostNames() {
        let longest = String(repeating: "abcdefghi.", count: 25) + "abc"
        for name in ["a", "_a-1.B.", "0xa1", "1.2.3.a", "1-2", longest, longest + "."] {
            #expect(DomainName.isHostName(name), "\(name)")
        }
        for name in [
            "", ".", "a..b", "-a", "a-.b", "*.a", "a\0", "1.2.3", "é", "[", longest + "d", longest.filter(\.isLetter),
        ] {
            #expect(!DomainName.isHostName(name), "\(name)")
        }
    }
}
