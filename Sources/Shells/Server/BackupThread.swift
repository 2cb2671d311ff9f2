internal import Environment
internal import Node
internal import Platform
internal import Replica
internal import Synchronization

/// The thread that writes backups, and runs the command that receives them.
final class BackupThread {
    private final class Cancellation: Sendable {
        let isRequested = Atomic(false)
    }

    private static let commandTimeoutNanoseconds: UInt64 = 3600 * 1_000_000_000

    private let worker: Worker<BackupJob>
    private let cancellation = Cancellation()

    init(_ settings: BackupSettings, disk: any Disk, mailbox: LoopMailbox) {
        worker = Worker(name: "backups") { [cancellation] in
            let isCancelled = { cancellation.isRequested.load(ordering: .relaxed) }
            let writer = BackupWriter(disk: disk, directory: settings.directory)
            writer.isCancelled = isCancelled
            if !settings.command.isEmpty {
                writer.recipient = { path, name in
                    let deadline = RealClock().monotonicNanoseconds() + Self.commandTimeoutNanoseconds
                    try ChildProcess.run([settings.command, path, name]) {
                        isCancelled() || RealClock().monotonicNanoseconds() > deadline
                    }
                }
            }
            return { job, _ in mailbox.put(.completed(job.run(writer))) }
        }
    }

    func submit(_ job: BackupJob) { worker.submit(job) }

    /// Abandons the job in progress, and waits until the thread has ended.
    func stop() {
        cancellation.isRequested.store(true, ordering: .relaxed)
        worker.stop()
    }
}
