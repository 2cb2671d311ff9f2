import ClientAPI
import Primitives

/// Sends generated and damaged JSON to any method of the gateway, as a body or as WebSocket messages.
func fuzzGateway(_ choices: Choices, _ traffic: Traffic) {
    let host = GatewayHost(base: FuzzTransport(traffic), traffic)
    let services = EchoServices(host.transport)
    let generator = MessageGenerator(choices: choices)
    guard let call = host.start(EtcdMethod(choices), generator) else { return }
    while call.isWebSocket, !choices.isEmpty {
        switch choices.below(8) {
        case 0...4: call.send(generator)
        case 5: call.isReading.toggle()
        default: while host.deliver(to: services) {}
        }
    }
    while host.deliver(to: services) {}
    call.cancel()
    while host.deliver(to: services) {}
    assertAlways(!host.hasOpenCalls, "a call ends with its client")
}
