import Primitives

@testable import DNS

func encoded(_ name: String) -> Bytes {
    name.split(separator: ".").flatMap { [UInt8($0.utf8.count)] + $0.utf8 } + [0]
}

func encoded(_ numbers: Int...) -> Bytes { numbers.flatMap { [UInt8($0 >> 8), UInt8($0 & 0xFF)] } }

/// Returns a record. The default owner refers to the name in the question.
func record(_ type: Int, _ data: Bytes, owner: Bytes = [0xC0, 12], extendedCode: Int = 0) -> Bytes {
    owner + encoded(type, 1, extendedCode << 8, 60, data.count) + data
}

/// Returns the response of a recursive server to a request.
func response(to request: Bytes, flags: Int = 0x8180, _ answers: [Bytes] = [], additional: [Bytes] = []) -> Bytes {
    let head = request[..<2] + encoded(flags, 1, answers.count, 0, additional.count)
    return Bytes(head + request[12..<request.nameEnd + 5] + answers.joined() + additional.joined())
}

/// The fields of a request.
extension Bytes {
    fileprivate var nameEnd: Int { self[12...].firstIndex(of: 0) ?? 12 }
    var requestedName: String { self[13..<nameEnd].map { $0 < 32 ? UInt8(ascii: ".") : $0 }.text }
    var requestsIPv4: Bool { self[nameEnd + 2] == 1 }
    var usesEDNS: Bool { self[11] == 1 }
}

func settings(_ text: String, hostName: String = "node", environment: [String: String] = [:]) -> ResolverSettings {
    ResolverSettings(Bytes(text: text), hostName: hostName, environment: environment) {
        $0 != "invalid" && !$0.contains("#")
    }
}
