/// Terminates the process if `condition` is false, also in release builds.
///
/// Use it only for internal invariants. Conditions that a client, a peer or a disk can cause must be errors instead.
@inlinable @inline(__always)
package func assertAlways(
    _ condition: @autoclosure () -> Bool,
    _ message: @autoclosure () -> String = "",
    file: StaticString = #file,
    line: UInt = #line
) {
    if !condition() { terminate("broken invariant", message(), file: file, line: line) }
}

/// Terminates the process at a point that the program logic should never reach.
package func unreachable(_ message: String, file: StaticString = #file, line: UInt = #line) -> Never {
    terminate("unreachable", message, file: file, line: line)
}

/// Writes the reason to standard error, which `preconditionFailure` omits in optimized builds, and traps.
@usableFromInline @inline(never)
func terminate(_ kind: StaticString, _ message: String, file: StaticString, line: UInt) -> Never {
    fatalError("\(kind): \(message)", file: file, line: line)
}
