package import EtcdMessages
package import Primitives

/// Encodes the `msgapp` stream. `AppendStreamDecoder` describes the format.
package struct AppendStreamEncoder {
    private var term: UInt64 = 0
    /// Index of the last entry that was sent.
    private var index: UInt64 = 0

    package init() {}

    /// Appends a MsgApp. It has the short form if it directly follows the previous message in the same term.
    package mutating func append(_ message: RaftMessage, _ sections: inout EntrySections, to output: inout Bytes) {
        if message.index == index, message.logTerm == term, message.logTerm == message.term {
            output.append(AppendStreamFrame.entries)
            output.append(bigEndian: UInt64(message.entries.count))
            sections.append(message.entries, to: &output)
            output.append(bigEndian: message.commit)
            index &+= UInt64(message.entries.count)
        } else {
            output.append(AppendStreamFrame.message)
            message.appendFrame(to: &output)
            term = message.term
            index = message.entries.last?.index ?? message.index
        }
    }

    /// Appends a link heartbeat, which shows that an idle stream is alive.
    package static func appendLinkHeartbeat(to output: inout Bytes) {
        output.append(AppendStreamFrame.linkHeartbeat)
    }
}

/// A cache of encoded entries. A leader sends the same entries to every follower, and they are encoded only once.
///
/// Two sequences with the same first and last entries are identical, because index and term identify an entry (Raft
/// thesis, section 3.5, Log Matching property).
package struct EntrySections {
    private struct Section {
        var first: RaftEntry
        var last: RaftEntry
        var bytes: Bytes
    }

    private var sections: [Section] = []
    /// Maximum number of cached sequences. There are several because followers can be at different positions.
    private static let maxSectionCount = 2
    /// Sizes of the sequences that are cached, in bytes. Encoding shorter ones is cheaper than searching for them.
    private static let retainedByteCounts = 256...(4 << 20)

    package init() {}

    mutating func append(_ entries: [RaftEntry], to output: inout Bytes) {
        guard let first = entries.first, let last = entries.last else { return }
        let known = sections.first { section in
            section.first.index == first.index && section.first.term == first.term && section.last.index == last.index
                && section.last.term == last.term
        }
        if let known {
            output += known.bytes
            return
        }
        let start = output.count
        for entry in entries { entry.appendFrame(to: &output) }
        guard Self.retainedByteCounts.contains(output.count - start) else { return }
        if sections.count == Self.maxSectionCount { sections.removeFirst() }
        sections.append(Section(first: first, last: last, bytes: Bytes(output[start...])))
    }
}

extension RaftEntry {
    /// Appends the entry with its length to a `msgapp` stream. The encoding equals `encoded()`, but needs no separate
    /// allocation.
    func appendFrame(to output: inout Bytes) {
        let type = UInt64(bitPattern: Int64(type.rawValue))
        var byteCount =
            ProtoSize.field(1, varint: type) + ProtoSize.field(2, varint: term) + ProtoSize.field(3, varint: index)
        if let data { byteCount += ProtoSize.field(4, bytes: data) }
        output.append(bigEndian: UInt64(byteCount))
        output.append(0x08)
        output.append(varint: type)
        output.append(0x10)
        output.append(varint: term)
        output.append(0x18)
        output.append(varint: index)
        guard let data else { return }
        output.append(0x22)
        output.append(varint: UInt64(data.count))
        output += data
    }
}
