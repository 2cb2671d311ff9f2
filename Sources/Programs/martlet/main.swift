internal import Glibc
internal import Platform

ProcessDefaults.apply()
guard let arguments = ProcessArguments.values else {
    StandardStream.error.write("martlet: the command-line arguments are unavailable\n")
    exit(2)
}
Stacks.run { [arguments] in
    FreedMemory.startReturning()
    return Command.run(arguments, environment: ProcessEnvironment.variables)
}
