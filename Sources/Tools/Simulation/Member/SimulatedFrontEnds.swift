internal import ClientAPI
internal import Environment
internal import Primitives

/// Distributes the calls of a member over several front ends. The seed determines the order in which they enter the
/// core and execute their commands.
final class SimulatedFrontEnds: CallHandler {
    let shared: SharedTransport
    private let transport: SimulatedTransport
    private let frontEnds: [FrontEnd]
    private var entropy: SeededEntropy

    init(count: Int, transport: SimulatedTransport, seed: UInt64) {
        self.transport = transport
        shared = SharedTransport(frontEndCount: count) { transport.clockNanoseconds }
        frontEnds = (0..<count).map { FrontEnd(number: $0, transport: transport) }
        entropy = SeededEntropy(seed: seed)
    }

    /// Executes one step of a random front end. Returns false if none has work.
    func step(_ services: EtcdServices) -> Bool {
        _ = transport.deliver(to: self)
        let stepCount = 2 * frontEnds.count
        let first = entropy.below(stepCount)
        for step in first..<first + stepCount {
            let frontEnd = frontEnds[step / 2 % frontEnds.count]
            if step % 2 == 0, frontEnd.hasEvents {
                shared.deliverEvents(of: frontEnd, to: services)
                return true
            }
            if step % 2 == 1, case let commands = shared.takeCommands(for: frontEnd.number), !commands.isEmpty {
                frontEnd.execute(commands)
                return true
            }
        }
        return shared.deliverHeldMessages(to: services)
    }

    private subscript(call: CallID) -> FrontEnd { frontEnds[Int(call.index) % frontEnds.count] }

    func unaryCall(_ call: CallID, method: MethodIndex, message: RawSpan) {
        self[call].unaryCall(call, method: method, message: message)
    }

    func serverStreamCall(_ call: CallID, method: MethodIndex, message: RawSpan) {
        self[call].serverStreamCall(call, method: method, message: message)
    }

    func streamOpened(_ call: CallID, method: MethodIndex) { self[call].streamOpened(call, method: method) }
    func streamMessage(_ call: CallID, message: RawSpan) { self[call].streamMessage(call, message: message) }
    func streamHalfClosed(_ call: CallID) { self[call].streamHalfClosed(call) }
    func sendCompleted(_ call: CallID) { self[call].sendCompleted(call) }
    func callEnded(_ call: CallID) { self[call].callEnded(call) }
}
