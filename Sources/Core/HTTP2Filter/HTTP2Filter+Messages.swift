internal import DequeModule
internal import Primitives

/// The messages of calls on their way to the core.
extension HTTP2Filter {
    /// The content of a call's short frames that the core has not received (`UnreadFrames`).
    struct JoinedContent {
        var bytes: Bytes = []
        var endsMessage = false

        /// Memory in bytes, with the entry in the table.
        var byteCount: Int { 128 + bytes.capacity }
    }

    /// Forwards or joins the content of a call's DATA frame. The core's window has room for it.
    func forwardMessages(_ content: Span<UInt8>, of stream: inout Stream, _ id: UInt32, endsStream: Bool) {
        let findings =
            stream.unreadFrames.isFull
            ? join(content, of: &stream, id, endsStream: endsStream)
            : pass(content, of: &stream, endsStream: endsStream)
        // The work for a message begins at its end, and a client can send the ends of thousands together.
        batch.byteCount -= findings.completedByteCount
        if findings.endsMessage || endsStream, !exchange(&stream.hasRequest, with: true) { batch.requestCount -= 1 }
        // Decompressing one message can take milliseconds.
        if findings.endsCompressedMessage || batch.requestCount <= 0 { batch.byteCount = 0 }
        if findings.hasRejectedMessage { stream.isInputClosed = true }
    }

    private func pass(_ content: Span<UInt8>, of stream: inout Stream, endsStream: Bool) -> MessageFraming.Findings {
        let offset = beginFrame(of: stream, endsStream: endsStream)
        let findings = stream.framing.forward(
            content, limit: context.settings.maxMessageByteCount, to: &context.grpcInput)
        endFrame(at: offset, of: &stream, endsMessage: findings.endsMessage)
        return findings
    }

    private func join(
        _ content: Span<UInt8>, of stream: inout Stream, _ id: UInt32, endsStream: Bool
    ) -> MessageFraming.Findings {
        var joined = takeJoinedContent(id) ?? JoinedContent()
        let findings = stream.framing.forward(content, limit: context.settings.maxMessageByteCount, to: &joined.bytes)
        if findings.endsMessage { joined.endsMessage = true }
        if endsStream || joined.bytes.count >= UnreadFrames.longByteCount
            || joined.endsMessage && stream.unreadFrames.isAwaited
        {
            send(joined, of: &stream, endsStream: endsStream)
        } else {
            streamByteCount += joined.byteCount
            joinedContents[id] = joined
        }
        return findings
    }

    /// Handles a window update of the core for a call.
    func returned(byteCount: Int, to stream: inout Stream, _ id: UInt32) {
        let wasAwaited = stream.unreadFrames.isAwaited
        stream.unreadFrames.returned(byteCount: byteCount)
        if stream.unreadFrames.isFull, !wasAwaited, !sendAwaitedMessages(of: &stream, id) { blockedCalls.append(id) }
    }

    /// Continues the calls whose joined messages have waited for the window of the core's connection.
    func resumeBlockedCalls() {
        while let id = blockedCalls.first {
            if let index = streams.index(of: id), !sendAwaitedMessages(of: &streams[at: index], id) { return }
            blockedCalls.removeFirst()
        }
    }

    /// Sends the joined content if the core waits for a message in it. Returns false if the window is too small.
    private func sendAwaitedMessages(of stream: inout Stream, _ id: UInt32) -> Bool {
        guard stream.unreadFrames.isAwaited, let joined = joinedContents[id], joined.endsMessage else { return true }
        guard joined.bytes.count <= grpcLink?.inputWindow ?? 0 else { return false }
        takeJoinedContent(id)
        send(joined, of: &stream, endsStream: false)
        return true
    }

    @discardableResult
    func takeJoinedContent(_ id: UInt32) -> JoinedContent? {
        guard let joined = joinedContents.removeValue(forKey: id) else { return nil }
        streamByteCount -= joined.byteCount
        return joined
    }

    // MARK: Frames

    private func send(_ joined: JoinedContent, of stream: inout Stream, endsStream: Bool) {
        let offset = beginFrame(of: stream, endsStream: endsStream)
        context.grpcInput += joined.bytes
        endFrame(at: offset, of: &stream, endsMessage: joined.endsMessage)
    }

    /// Returns the offset of the frame in the core's input.
    private func beginFrame(of stream: Stream, endsStream: Bool) -> Int {
        guard let backendStream = stream.backendStream else { unreachable("a call with data has started") }
        context.grpcInput.append(FrameHeader(.data, endsStream ? .endStream : [], stream: backendStream))
        return context.grpcInput.count - FrameHeader.byteCount
    }

    private func endFrame(at offset: Int, of stream: inout Stream, endsMessage: Bool) {
        let (length, limit) = (context.grpcInput.endFrame(at: offset), context.settings.maxMessageByteCount)
        grpcLink?.inputWindow -= length
        if stream.unreadFrames.add(byteCount: length, endsMessage: endsMessage, maxMessageByteCount: limit) {
            stream.byteCount += Self.frameReferenceByteCount
            streamByteCount += Self.frameReferenceByteCount
        }
    }
}
