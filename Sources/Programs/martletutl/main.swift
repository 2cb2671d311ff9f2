internal import ArgumentParser
internal import Glibc
internal import OfflineTools
internal import Platform

ProcessDefaults.apply()
do {
    let arguments = GoArguments.converted(ProcessArguments.values ?? [])
    var command = try OfflineCommand.parseAsRoot(arguments)
    try command.run()
} catch let failure as CommandFailure {
    StandardStream.error.write("Error: \(failure.message)\n")
    exit(failure.exitCode)
} catch let error as OfflineError {
    StandardStream.error.write("Error: \(error)\n")
    exit(CommandFailure.generalCode)
} catch {
    let isSuccess = OfflineCommand.exitCode(for: error).isSuccess
    let message = OfflineCommand.fullMessage(for: error)
    if !message.isEmpty { (isSuccess ? StandardStream.output : .error).write("\(message)\n") }
    exit(isSuccess ? 0 : CommandFailure.generalCode)
}
