package import Environment
internal import Glibc
internal import Primitives

// Calls that take a path: files, directories and their names.
extension SimulatedDisk {
    package func open(_ path: String, _ mode: DiskOpenMode, permissions: UInt16) throws(DiskError) -> any DiskFile {
        trace(path)
        try beginWhole(.open, path: path, Int(permissions))
        let entry = try self.entry(at: path, .open)
        let file: FileNode
        switch (entry.directory.live[entry.name], mode) {
        case (.directory, _):
            throw failure(.isDirectory, .open, path)
        case (.file, .createNew):
            throw failure(.exists, .open, path)
        case (.file(let found), _):
            file = found
        case (nil, .readOnly), (nil, .readWrite):
            throw failure(.notFound, .open, path)
        case (nil, .create), (nil, .createNew):
            file = FileNode(number: nextNodeNumber(), permissions: permissions)
            change(EntryChange(removed: nil, added: entry, node: .file(file)))
        }
        return SimulatedFile(disk: self, node: file, path: path, isWritable: mode != .readOnly)
    }

    package func makeDirectory(_ path: String) throws(DiskError) {
        trace(path)
        try beginWhole(.makeDirectory, path: path)
        var directory = root
        for name in components(of: path) {
            switch directory.live[name] {
            case .directory(let found): directory = found
            case .file: throw failure(.exists, .makeDirectory, path)
            case nil:
                let made = DirectoryNode(number: nextNodeNumber())
                let entry = DirectoryEntry(directory: directory, name: name)
                change(EntryChange(removed: nil, added: entry, node: .directory(made)))
                directory = made
            }
        }
    }

    package func list(_ directory: String) throws(DiskError) -> [String] {
        trace(directory)
        try beginWhole(.list, path: directory)
        let found = try self.directory(at: directory, .list)
        return found.live.keys.sorted { $0.utf8.lexicographicallyPrecedes($1.utf8) }
    }

    package func status(_ path: String) throws(DiskError) -> DiskEntryStatus? {
        trace(path)
        try beginWhole(.status, path: path)
        switch node(at: path) {
        case nil: return nil
        case .directory: return DiskEntryStatus(isDirectory: true, byteCount: 0, permissions: directoryPermissions)
        case .file(let file):
            return DiskEntryStatus(
                isDirectory: false, byteCount: file.live.byteCount, permissions: file.permissions)
        }
    }

    package func space(of directory: String) throws(DiskError) -> DiskSpace {
        trace(directory)
        try beginWhole(.status, path: directory)
        let byteCount = capacityByteCount ?? 0
        return DiskSpace(byteCount: byteCount, freeByteCount: max(0, byteCount - usedByteCount))
    }

    package func rename(_ source: String, to target: String) throws(DiskError) {
        trace(source)
        trace(target)
        try beginWhole(.rename, path: source)
        let from = try entry(at: source, .rename)
        let to = try entry(at: target, .rename)
        guard let node = from.directory.live[from.name] else { throw failure(.notFound, .rename, source) }
        let replaced = to.directory.live[to.name]
        if replaced?.number == node.number { return }
        if components(of: target).starts(with: components(of: source)) {
            // A directory cannot move into itself.
            throw failure(.other(EINVAL), .rename, source)
        }
        switch (node, replaced) {
        case (_, nil): break
        case (.file, .file(let file)): unlink(file)
        case (.file, .directory): throw failure(.isDirectory, .rename, target)
        case (.directory, .file): throw failure(.other(ENOTDIR), .rename, target)
        case (.directory, .directory(let directory)):
            if !directory.live.isEmpty { throw failure(.notEmpty, .rename, target) }
        }
        change(EntryChange(removed: from, added: to, node: node))
    }

    package func remove(_ path: String) throws(DiskError) {
        trace(path)
        try beginWhole(.remove, path: path)
        let entry = try self.entry(at: path, .remove)
        switch entry.directory.live[entry.name] {
        case nil: throw failure(.notFound, .remove, path)
        case .directory: throw failure(.isDirectory, .remove, path)
        case .file(let file):
            change(EntryChange(removed: entry, added: nil, node: .file(file)))
            unlink(file)
        }
    }

    package func removeDirectory(_ path: String) throws(DiskError) {
        trace(path)
        try beginWhole(.removeDirectory, path: path)
        let entry = try self.entry(at: path, .removeDirectory)
        switch entry.directory.live[entry.name] {
        case nil: throw failure(.notFound, .removeDirectory, path)
        case .file: throw failure(.other(ENOTDIR), .removeDirectory, path)
        case .directory(let directory):
            if !directory.live.isEmpty { throw failure(.notEmpty, .removeDirectory, path) }
            change(EntryChange(removed: entry, added: nil, node: .directory(directory)))
        }
    }

    package func syncDirectory(_ path: String) throws(DiskError) {
        trace(path)
        let fault = try begin(.syncDirectory, path: path)
        let directory = try self.directory(at: path, .syncDirectory)
        let isChosen = changesToSync(directory, in: pendingEntries)
        var chosen: [EntryChange] = []
        var others: [EntryChange] = []
        for (index, change) in pendingEntries.enumerated() {
            if isChosen[index] { chosen.append(change) } else { others.append(change) }
        }
        pendingEntries = others
        guard case .fail(let kind) = fault else {
            for change in chosen { change.makeDurable() }
            return
        }
        // Some changes become durable and the others are lost permanently, together with the changes that depend on
        // them.
        var chooser = CrashChooser(.random(survivalPercent: 50), entropy: faultEntropy.split())
        for change in survivingEntries(of: chosen, &chooser) { change.makeDurable() }
        throw failure(kind, .syncDirectory, path)
    }

    // MARK: Paths

    func components(of path: String) -> [String] {
        assertAlways(path.utf8.first == UInt8(ascii: "/"), "not an absolute path: \(path)")
        return path.split(separator: "/").map(String.init)
    }

    func node(at path: String) -> DiskNode? {
        var node = DiskNode.directory(root)
        for name in components(of: path) {
            guard case .directory(let directory) = node, let next = directory.live[name] else { return nil }
            node = next
        }
        return node
    }

    private func directory(at path: String, _ operation: DiskOperation) throws(DiskError) -> DirectoryNode {
        switch node(at: path) {
        case .directory(let directory): return directory
        case .file: throw failure(.other(ENOTDIR), operation, path)
        case nil: throw failure(.notFound, operation, path)
        }
    }

    /// Returns the directory and the last name of a path, whether that name exists or not.
    private func entry(at path: String, _ operation: DiskOperation) throws(DiskError) -> DirectoryEntry {
        let names = components(of: path)
        guard let name = names.last else { throw failure(.isDirectory, operation, path) }
        var directory = root
        for name in names.dropLast() {
            switch directory.live[name] {
            case .directory(let next): directory = next
            case .file: throw failure(.other(ENOTDIR), operation, path)
            case nil: throw failure(.notFound, operation, path)
            }
        }
        return DirectoryEntry(directory: directory, name: name)
    }

    /// Applies a change to the current directory entries and records it as not durable yet.
    private func change(_ change: EntryChange) {
        if let removed = change.removed { removed.directory.live[removed.name] = nil }
        if let added = change.added { added.directory.live[added.name] = change.node }
        pendingEntries.append(change)
    }

    func unlink(_ file: FileNode) {
        file.isLinked = false
        releaseIfUnused(file)
    }
}
