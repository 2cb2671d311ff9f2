import Environment
import EtcdMessages
import MVCC
import Node
import Primitives
import SimulatedPlatform
import Testing

/// Starts with a saved key index. Each must lead to the same responses as a start without it.
@Suite struct IndexFileTests {
    private let path = IndexFile.path(of: TestMember.settings.storePath)

    private var settings: NodeSettings {
        var settings = TestMember.settings
        settings.indexFileRecordCount = 50
        return settings
    }

    /// Writes several leaves of keys, some of them twice, and deletes some.
    private func write(_ member: TestMember, prefix: String = "key") {
        for number in 0..<200 { member.put("\(prefix) \(number * 7 % 150)", [UInt8(number)]) }
        var deletion = DeleteRangeRequest()
        (deletion.key, deletion.rangeEnd) = (Bytes(text: "key 2"), Bytes(text: "key 3"))
        _ = member.propose(Proposal(.deleteRange, deletion))
        member.commit()
    }

    private func saved(prefix: String = "key", after prepare: (TestMember) -> Void = { _ in }) throws -> TestMember {
        let member = try TestMember.ready(settings: settings)
        prepare(member)
        write(member, prefix: prefix)
        member.advance(milliseconds: 240_000)
        member.settle()
        try member.disk.syncDirectory(settings.snapDirectory)
        return member
    }

    private func compact(_ member: TestMember, _ revision: Int64) {
        let token = member.compact(revision, physical: true)
        while !member.hasResponse(token) {
            member.advance(milliseconds: 100)
            member.settle()
        }
    }

    /// Returns the origin of the index after a crash.
    private func restart(_ member: TestMember) throws -> IndexOrigin {
        let without = member.crashed()
        try without.remove(path)
        let members = try [member.crashed(), without].map { try TestMember.ready(disk: $0, settings: settings) }
        let responses = members.map { member in
            write(member)
            return stride(from: member.node.mvcc.currentRevision, to: 0, by: -41).map { revision in
                var request = RangeRequest()
                (request.key, request.rangeEnd, request.revision) = ([0], [0], revision)
                let token = member.token()
                member.node.reads.range(request, token)
                member.pump()
                return member.reply(to: token)
            }
        }
        #expect(responses[0] == responses[1] && !responses[0].contains(nil))
        return members[0].node.mvcc.indexOrigin
    }

    private func replaceFile(of member: TestMember, with bytes: Bytes) throws {
        let file = try member.disk.open(path, .create)
        try file.truncate(byteCount: 0)
        try file.write(bytes, at: 0)
        try file.sync()
    }

    @Test func aCurrentIndexIsLoaded() throws { #expect(try restart(saved()) == .loaded) }

    @Test func laterWritesAndCompactionsAreApplied() throws {
        let member = try saved()
        write(member)
        #expect(try restart(member) == .updated)
        compact(member, 190)
        #expect(try restart(member) == .updated)
        compact(member, 300)
        #expect(try restart(member) == .rebuilt)
    }

    @Test func theIndexOfAnotherDatabaseWithTheSameTransactionsIsRejected() throws {
        let member = try saved(prefix: "one")
        try replaceFile(of: member, with: #require(saved(prefix: "two").disk.contents(of: path)))
        #expect(try restart(member) == .rebuilt)
    }

    /// The remaining records differ only in the create revision and the version of one key.
    @Test func theIndexOfAnotherHistoryWithTheSameRevisionsIsRejected() throws {
        var deletion = DeleteRangeRequest()
        deletion.key = Bytes(text: "k")
        let members = try [false, true].map { isRecreated in
            try saved { member in
                member.put("k", [1])
                if isRecreated { _ = member.propose(Proposal(.deleteRange, deletion)) } else { member.put("k", [1]) }
                member.put("k", [1])
                compact(member, 4)
            }
        }
        try replaceFile(of: members[0], with: #require(members[1].disk.contents(of: path)))
        #expect(try restart(members[0]) == .rebuilt)
    }

    @Test func damagedAndTruncatedFilesAreRejected() throws {
        let member = try saved()
        let bytes = try #require(member.disk.contents(of: path))
        for position in Array(0..<64) + stride(from: 64, to: bytes.count, by: 101) + (bytes.count - 9..<bytes.count) {
            var damaged = bytes
            damaged[position] ^= 0x10
            for contents in [damaged, Bytes(bytes[..<position])] {
                try replaceFile(of: member, with: contents)
                #expect(IndexFile.read(disk: member.disk, storePath: settings.storePath) == nil)
            }
        }
        #expect(try restart(member) == .rebuilt)
    }

    @Test(arguments: [DiskOperation.truncate, .write, .sync, .rename])
    func aFailedWriteLeavesOnlyTheOldFile(operation: DiskOperation) throws {
        let disk = try saved().crashed()
        let (names, contents) = (disk.names(in: settings.snapDirectory), disk.contents(of: path))
        var file = try #require(IndexFile.read(disk: disk, storePath: settings.storePath))
        file.storeState.append(1)
        disk.inject(.fail(.noSpace), atNext: operation)
        let error = #expect(throws: DiskError.self) { try file.write(disk: disk, storePath: settings.storePath) }
        #expect(error?.kind == .noSpace)
        #expect(disk.names(in: settings.snapDirectory) == names && disk.contents(of: path) == contents)
    }

    @Test func smallAndUnchangedIndexesAreNotSaved() throws {
        let (small, unchanged) = (try TestMember.ready(settings: settings), try saved())
        try unchanged.disk.remove(path)
        for member in [small, unchanged] {
            member.advance(milliseconds: 1_000_000)
            member.settle()
            #expect(try !member.disk.exists(path))
        }
    }
}
