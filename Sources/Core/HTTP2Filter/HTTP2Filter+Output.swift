internal import DequeModule
internal import Primitives

/// The frames from the backends, which are valid HTTP/2.
extension HTTP2Filter {
    /// Minimum length in bytes of data that is lent instead of copied.
    package static var minLentByteCount: Int { 1024 }

    /// Processes the next chunk of a backend's output. No other function may be called before the end of a frame.
    ///
    /// - Parameter lend: Receives a part of `bytes` that the client must receive after the current `clientOutput`.
    package func forward(_ bytes: Span<UInt8>, from backend: Backend, lend: (Span<UInt8>) -> Void) {
        guard let link = link(backend) else { return }
        var offset = 0
        while offset < bytes.count, !isClosed {
            switch link.position {
            case .header:
                guard let header = takeHeader(bytes, &offset, link) else { break }
                guard header.kind == .headers, header.flags.contains(.endHeaders), header.length <= bytes.count - offset
                else {
                    begin(header, link)
                    break
                }
                // A complete block needs no copy.
                receive(header, bytes.extracting(offset..<offset + header.length), from: link)
                offset += header.length
            case .passing(let header, let remainingCount):
                let chunk = bytes.extracting(droppingFirst: offset).extracting(first: remainingCount)
                offset += chunk.count
                if chunk.count < Self.minLentByteCount { context.clientOutput.append(chunk) } else { lend(chunk) }
                link.position = .passing(header, remainingCount: remainingCount - chunk.count)
                if chunk.count == remainingCount { endPassing(header, link) }
            case .collecting(let header, let remainingCount):
                let chunk = bytes.extracting(droppingFirst: offset).extracting(first: remainingCount)
                offset += chunk.count
                link.payload.append(chunk)
                link.position = .collecting(header, remainingCount: remainingCount - chunk.count)
                if chunk.count == remainingCount { endCollecting(header, link) }
            }
        }
    }

    /// Whether `grantOutput` has an effect.
    package var canGrantOutput: Bool { grpcLink.map(needsGrant) == true || httpLink.map(needsGrant) == true }

    /// Lets the backends send their next chunks. The owner calls this when the client has accepted the earlier output.
    ///
    /// - Parameter sendingCount: Approximate number of streams on which the gRPC core has an unsent message.
    package func grantOutput(now: UInt64, sendingCount: Int = 0) {
        forEachLink { link in
            // The new speed applies to the next grant, so that `canGrantOutput` has predicted this one.
            defer { link.turns.measure(now: now, sendingCount: link.backend == .grpc ? sendingCount : 0) }
            guard needsGrant(link) else { return }
            let window = grantedWindow(of: link)
            context[input: link.backend].appendWindowUpdate(stream: 0, byteCount: window - link.outputWindow)
            link.outputWindow = window
        }
    }

    /// The window in bytes that a backend has after a grant.
    private func grantedWindow(of link: BackendLink) -> Int {
        min(link.turns.maxChunkByteCount, context.settings.outputChunkByteCount, outputWindow)
    }

    private func needsGrant(_ link: BackendLink) -> Bool {
        let window = grantedWindow(of: link)
        return link.outputWindow <= window / 2 && link.outputWindow < window && link.held.isEmpty && !isClosed
    }

    // MARK: Parsing

    private func takeHeader(_ bytes: Span<UInt8>, _ offset: inout Int, _ link: BackendLink) -> FrameHeader? {
        if link.partialHeader.isEmpty, bytes.count - offset >= FrameHeader.byteCount {
            defer { offset += FrameHeader.byteCount }
            return FrameHeader(bytes, at: offset)
        }
        let count = min(FrameHeader.byteCount - link.partialHeader.count, bytes.count - offset)
        link.partialHeader.append(bytes.extracting(offset..<offset + count))
        offset += count
        guard link.partialHeader.count == FrameHeader.byteCount else { return nil }
        let complete = exchange(&link.partialHeader, with: [])
        return FrameHeader(complete.span, at: 0)
    }

    private func begin(_ header: FrameHeader, _ link: BackendLink) {
        if header.kind == .data { link.outputWindow -= header.length }
        let id = header.kind == .data ? link.clientStreams[header.stream] : nil
        if id != nil { link.turns.count(header, endsChunk: link.outputWindow <= 0) }
        if let id, link.held.isEmpty, header.length <= outputWindow {
            let passed = FrameHeader(.data, header.flags, stream: id, length: header.length)
            beginData(passed)
            link.position = .passing(passed, remainingCount: header.length)
            if header.length == 0 { endPassing(passed, link) }
        } else {
            link.position = .collecting(header, remainingCount: header.length)
            if header.length == 0 { endCollecting(header, link) }
        }
    }

    private func endPassing(_ header: FrameHeader, _ link: BackendLink) {
        link.position = .header
        if header.flags.contains(.endStream) { endResponse(header.stream) }
    }

    private func endCollecting(_ header: FrameHeader, _ link: BackendLink) {
        link.position = .header
        var header = header
        if header.kind == .headers || header.kind == .continuation {
            if header.kind == .headers { link.blockFlags = header.flags }
            guard header.flags.contains(.endHeaders) else { return }
            (header.kind, header.flags) = (.headers, link.blockFlags)
        }
        var payload = exchange(&link.payload, with: [])
        receive(header, payload.span, from: link)
        payload.removeAll(keepingCapacity: payload.count < Self.minLentByteCount)
        link.payload = payload
    }

    /// Handles a complete frame or header block.
    private func receive(_ header: FrameHeader, _ payload: Span<UInt8>, from link: BackendLink) {
        if header.stream == 0, header.kind != .settings || !header.flags.contains(.acknowledgement) {
            receiveControl(header, payload, link)
        } else if link.held.isEmpty, header.kind != .data {
            send(header, payload, link)
        } else if header.stream == 0 || link.clientStreams[header.stream] != nil {
            link.heldByteCount += MemoryLayout<BackendLink.HeldFrame>.size + payload.count
            link.held.append(BackendLink.HeldFrame(header: header, payload: unsafe Bytes(copying: payload.bytes)))
            peakHeldCount = max(peakHeldCount, link.held.count)
            releaseHeldFrames(of: link)
        }
    }

    /// Handles a frame that concerns only the connection to the backend.
    private func receiveControl(_ header: FrameHeader, _ payload: Span<UInt8>, _ link: BackendLink) {
        switch header.kind {
        case .windowUpdate:
            link.inputWindow += Int(payload.uint32(at: 0))
            if link.backend == .grpc { resumeBlockedCalls() }
        case .settings where exchange(&link.hasSentSettings, with: true):
            context[input: link.backend].append(FrameHeader(.settings, .acknowledgement))
        case .ping where !header.flags.contains(.acknowledgement):
            context[input: link.backend].append(FrameHeader(.ping, .acknowledgement, length: payload.count))
            context[input: link.backend].append(payload)
        // A backend closes its connection after GOAWAY.
        default: break
        }
    }

    // MARK: Sending

    /// Sends the held frames as far as the client's window permits.
    ///
    /// Frames wait only if the two backends together exceed that window, or if it is smaller than a backend's initial
    /// one.
    func releaseHeldFrames(of link: BackendLink) {
        while !isClosed, var frame = link.held.popFirst() {
            if frame.header.kind != .data {
                send(frame.header, frame.payload.span, link)
            } else if let id = link.clientStreams[frame.header.stream], !sendData(&frame, stream: id) {
                return link.held.prepend(frame)
            }
            link.heldByteCount -= MemoryLayout<BackendLink.HeldFrame>.size + frame.payload.count
        }
    }

    /// Sends as much of a DATA frame as possible. Returns true if the frame is complete.
    private func sendData(_ frame: inout BackendLink.HeldFrame, stream id: UInt32) -> Bool {
        let count = min(outputWindow, frame.payload.count - frame.sentByteCount)
        let isComplete = frame.sentByteCount + count == frame.payload.count
        guard count > 0 || isComplete else { return false }
        let flags = isComplete ? frame.header.flags : []
        beginData(FrameHeader(.data, flags, stream: id, length: count))
        context.clientOutput += frame.payload[frame.sentByteCount..<frame.sentByteCount + count]
        frame.sentByteCount += count
        if flags.contains(.endStream) { endResponse(id) }
        return isComplete
    }

    private func beginData(_ header: FrameHeader) {
        outputWindow -= header.length
        keepalive.sentResponse()
        context.clientOutput.append(header)
    }

    /// Sends a frame that is not subject to flow control.
    private func send(_ header: FrameHeader, _ payload: Span<UInt8>, _ link: BackendLink) {
        if header.kind == .settings {
            link.unacknowledgedSettingsCount -= 1
            return acknowledgeSettings()
        }
        guard let id = link.clientStreams[header.stream] else { return }
        if header.kind == .headers {
            // The first block of a backend can begin with the size of its table.
            let fields = payload.extracting(droppingFirst: !payload.isEmpty && payload[0] == Self.emptyTable ? 1 : 0)
            let addsHead = link.backend == .grpc && beginsResponse(id) && !Self.hasStatus(fields)
            sendHeaders(fields, addsHead: addsHead, stream: id, endsStream: header.flags.contains(.endStream))
            if header.flags.contains(.endStream) { endResponse(id) }
            return
        }
        if header.kind == .windowUpdate {
            guard let index = streams.index(of: id) else { unreachable("a backend's stream is open") }
            let increase = Int(payload.uint32(at: 0))
            streams[at: index].windowIncrease += increase
            if link.backend == .grpc { returned(byteCount: increase, to: &streams[at: index], id) }
            return updateWindow(of: &streams[at: index], id)
        }
        context.clientOutput.append(FrameHeader(header.kind, stream: id, length: payload.count))
        context.clientOutput.append(payload)
        if header.kind == .resetStream {
            remove(id)
            closeIfDrained()
        }
    }

    /// Sends the backend's window updates once they reach a 64th of the client's window.
    ///
    /// The core updates the window after each message. That frame would need a separate write for each renewal.
    func updateWindow(of stream: inout Stream, _ id: UInt32) {
        guard stream.windowIncrease > stream.inputWindow / 64 else { return }
        stream.inputWindow += stream.windowIncrease
        context.clientOutput.appendWindowUpdate(stream: id, byteCount: exchange(&stream.windowIncrease, with: 0))
    }

    /// The instruction that sets the size of the dynamic table to 0 (RFC 7541, section 6.3).
    private static var emptyTable: UInt8 { 0x20 }
    /// `:status: 200` and `content-type: application/grpc`, with indexes of the static table.
    private static let responseHead: Bytes = [0x88, 0x0f, 0x10, 0x10] + Bytes(text: "application/grpc")

    private func beginsResponse(_ id: UInt32) -> Bool {
        guard let index = streams.index(of: id) else { unreachable("a backend's stream is open") }
        return !exchange(&streams[at: index].hasResponseHead, with: true)
    }

    /// Returns whether the core has written the status itself, as it does when it cancels a call.
    private static func hasStatus(_ fields: Span<UInt8>) -> Bool {
        fields.extracting(first: 9).equals("\0\u{7}:status")
    }

    /// - Parameter addsHead: True to begin the block with the fields of a successful gRPC response.
    func sendHeaders(_ fields: Span<UInt8>, addsHead: Bool = false, stream id: UInt32, endsStream: Bool) {
        keepalive.sentResponse()
        // A table without capacity satisfies every limit that the client can set (RFC 7541, section 4.2).
        let setsTable = !exchange(&hasSentHeaders, with: true)
        guard setsTable || addsHead else {
            return context.clientOutput.appendHeaders(fields, stream: id, endsStream: endsStream)
        }
        var block = addsHead ? Self.responseHead : []
        if setsTable { block.insert(Self.emptyTable, at: 0) }
        // The first block of a successful response has no other fields, and needs no copy.
        if !fields.isEmpty { block.append(fields) }
        context.clientOutput.appendHeaders(block.span, stream: id, endsStream: endsStream)
    }

    /// Closes a stream whose response is complete. The rest of its request is dropped (RFC 9113, section 8.1).
    private func endResponse(_ id: UInt32) {
        guard let stream = remove(id) else { return }
        if !stream.isEndedByClient, stream.backend == .grpc {
            context.clientOutput.appendReset(stream: id, .noError)
        } else if !stream.isEndedByClient {
            // curl 7.88 would discard the response after a reset. The window lets a client finish its request instead.
            context.clientOutput.appendWindowUpdate(stream: id, byteCount: 1 << 30)
        }
        // The core resets such a stream itself.
        if stream.backend == .http, !stream.isInputClosed, let backendStream = stream.backendStream {
            context.httpInput.appendReset(stream: backendStream, .noError)
        }
        closeIfDrained()
    }
}
