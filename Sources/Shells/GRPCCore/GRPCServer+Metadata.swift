internal import CGRPC
internal import Edge
package import Primitives

extension GRPCServer {
    package func withMetadata(_ call: CallID, _ key: StaticString, _ body: (RawSpan?) -> Void) {
        guard let slot = openSlot(call) else {
            body(nil)
            return
        }
        let array = unsafe slots[slot].storage.pointee.metadata
        let key = unsafe UnsafeRawBufferPointer(start: key.utf8Start, count: key.utf8CodeUnitCount)
        for index in unsafe 0..<array.count {
            let element = unsafe array.metadata + index
            let name = unsafe withUnsafeMutablePointer(to: &element.pointee.key) {
                unsafe UnsafeRawBufferPointer(slice: $0)
            }
            guard name.count == key.count, unsafe name.elementsEqual(key) else { continue }
            unsafe withUnsafeMutablePointer(to: &element.pointee.value) { slice in
                body(unsafe UnsafeRawBufferPointer(slice: slice).bytes)
            }
            return
        }
        body(nil)
    }

    /// Returns the method of a call; nil if the call has ended or belongs to the server itself.
    ///
    /// The method is still available while the handler is notified of the call's end.
    package func method(of call: CallID) -> MethodIndex? {
        let slot = Int(call.index)
        guard slot < slots.count, slots[slot].generation == call.generation,
            slots[slot].phase == .open || slots[slot].phase == .ended,
            slots[slot].registration != CallSlot.unregistered,
            case .handler(let method) = registered[slots[slot].registration].target
        else { return nil }
        return method
    }

    /// Calls without a response, in the order of their slots.
    package var openCalls: [CallID] {
        slots.indices.filter { slots[$0].phase == .open }.map { callID(ofSlot: $0) }
    }

    /// Returns the client's address, such as `ipv4:127.0.0.1:49152`; nil if the call has ended.
    package func peer(_ call: CallID) -> String? { openSlot(call).flatMap(connection(ofSlot:))?.peer }

    /// Returns the common name in the verified certificate of the call's client, which can be empty; nil if there is no
    /// certificate or the call has ended.
    package func commonName(_ call: CallID) -> Bytes? {
        openSlot(call).flatMap(connection(ofSlot:))?.socket.origin.commonName
    }

    /// Returns the connection of a call. The core knows its number as the name of the peer.
    func connection(ofSlot slot: Int) -> ClientConnection? {
        if slots[slot].connection == nil, let text = unsafe grpc_call_get_peer(slots[slot].storage.pointee.call) {
            defer { unsafe gpr_free(text) }
            slots[slot].connection = UInt64(unsafe String(cString: text)).flatMap { connections[$0] }
        }
        return slots[slot].connection
    }

    /// Returns the client's deadline in nanoseconds on CLOCK_MONOTONIC; nil if there is none or the call has ended.
    ///
    /// The server ends the call at the deadline.
    package func deadlineNanoseconds(_ call: CallID) -> UInt64? {
        guard let slot = openSlot(call) else { return nil }
        let deadline = unsafe martlet_monotonic_nanoseconds(slots[slot].storage.pointee.deadline)
        return deadline == .max ? nil : deadline
    }
}
