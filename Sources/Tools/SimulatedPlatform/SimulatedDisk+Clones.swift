package import Environment
internal import Primitives

// The state of a disk after a crash.
extension SimulatedDisk {
    /// Returns a copy of the disk as it is after a power failure at this moment. All its content is durable.
    ///
    /// The order of decisions does not depend on their results: first the directory changes in the order in which they
    /// were made, then the files in order of creation, with the changes of each file in order. A write first decides
    /// on its sectors, then on the length if it extended the file.
    package func crashClone(_ policy: CrashPolicy, entropy: inout SeededEntropy) -> SimulatedDisk {
        var chooser = CrashChooser(policy, entropy: entropy.split())
        return crashClone(&chooser)
    }

    /// Number of yes-or-no decisions that a power failure at this moment requires; see `CrashPolicy.choices`.
    package var crashDecisionCount: Int {
        var chooser = CrashChooser(.choices(0), entropy: SeededEntropy(seed: 0))
        _ = crashClone(&chooser)
        return chooser.decisionCount
    }

    private func crashClone(_ chooser: inout CrashChooser) -> SimulatedDisk {
        let kept = survivingEntries(of: pendingEntries, &chooser)
        // Files without a surviving name are decided on too, so that the positions of later decisions do not change.
        let nodes = reachableNodes()
        var copies = NodeCopies()
        for file in nodes.files {
            let copy = FileNode(
                number: file.number, permissions: file.permissions, durable: file.survivors(&chooser))
            copies.files[file.number] = copy
        }
        copies.addDirectories(like: nodes.directories)
        for directory in nodes.directories {
            copies.directory(directory).durable = directory.durable.mapValues { copies.node($0) }
        }
        for change in kept { copies.change(change).makeDurable() }
        for directory in nodes.directories {
            let copy = copies.directory(directory)
            copy.live = copy.durable
        }
        return SimulatedDisk(root: copies.directory(root), pendingEntries: [], of: self)
    }

    /// Returns a copy of the disk as the next process finds it after this one was killed (`kill -9`): all written data
    /// is there, unsynced changes are still unsynced, and all locks are released.
    package func processCrashClone() -> SimulatedDisk {
        let nodes = reachableNodes()
        var copies = NodeCopies()
        for file in nodes.files { copies.files[file.number] = FileNode(afterProcessCrashOf: file) }
        copies.addDirectories(like: nodes.directories)
        for directory in nodes.directories {
            let copy = copies.directory(directory)
            copy.durable = directory.durable.mapValues { copies.node($0) }
            copy.live = directory.live.mapValues { copies.node($0) }
        }
        let pending = pendingEntries.map { copies.change($0) }
        return SimulatedDisk(root: copies.directory(root), pendingEntries: pending, of: self)
    }

    /// Returns all files and directories that can be reachable after a crash, each once and sorted by number: those
    /// reachable through current names, through durable names, and those affected by pending directory changes.
    func reachableNodes() -> (files: [FileNode], directories: [DirectoryNode]) {
        var files: [Int: FileNode] = [:]
        var directories: [Int: DirectoryNode] = [:]
        var waiting = [DiskNode.directory(root)] + pendingEntries.map(\.node)
        // A directory whose removal is durable can still have pending changes.
        for entry in pendingEntries.compactMap(\.removed) + pendingEntries.compactMap(\.added) {
            waiting.append(.directory(entry.directory))
        }
        while let node = waiting.popLast() {
            switch node {
            case .file(let file): files[file.number] = file
            case .directory(let directory):
                if directories.updateValue(directory, forKey: directory.number) != nil { continue }
                waiting += directory.live.values
                waiting += directory.durable.values
            }
        }
        return (
            files.values.sorted { $0.number < $1.number }, directories.values.sorted { $0.number < $1.number }
        )
    }
}

/// The files and directories of a clone, by number. A copy has the same number as its original.
private struct NodeCopies {
    var files: [Int: FileNode] = [:]
    private var directories: [Int: DirectoryNode] = [:]

    mutating func addDirectories(like originals: [DirectoryNode]) {
        for original in originals { directories[original.number] = DirectoryNode(number: original.number) }
    }

    func directory(_ original: DirectoryNode) -> DirectoryNode {
        guard let copy = directories[original.number] else { unreachable("a directory that was not copied") }
        return copy
    }

    func node(_ original: DiskNode) -> DiskNode {
        switch original {
        case .directory(let directory): return .directory(self.directory(directory))
        case .file(let file):
            guard let copy = files[file.number] else { unreachable("a file that was not copied") }
            return .file(copy)
        }
    }

    func change(_ original: EntryChange) -> EntryChange {
        func entry(_ original: DirectoryEntry) -> DirectoryEntry {
            DirectoryEntry(directory: directory(original.directory), name: original.name)
        }
        return EntryChange(
            removed: original.removed.map(entry), added: original.added.map(entry), node: node(original.node))
    }
}
