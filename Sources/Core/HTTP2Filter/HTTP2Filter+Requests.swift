internal import Primitives

/// The header blocks and the data of the client's streams.
extension HTTP2Filter {
    // MARK: Header blocks

    func receiveHeaders(_ header: FrameHeader, _ fragment: Span<UInt8>) throws(HTTP2.ErrorCode) {
        guard header.stream % 2 == 1 else { throw .protocolError }
        if header.flags.contains(.endHeaders) { return try receiveBlock(fragment, header) }
        partialBlock = unsafe (header, Bytes(copying: fragment.bytes))
        context.partialBlockByteCount += fragment.count
    }

    func receiveContinuation(_ header: FrameHeader, _ fragment: Span<UInt8>) throws(HTTP2.ErrorCode) {
        guard var (first, block) = takePartialBlock() else { unreachable("`check` requires a header block") }
        let (settings, count) = (context.settings, block.count + fragment.count)
        guard count <= settings.maxMetadataByteCount else { throw .protocolError }
        guard
            count <= settings.maxPlainHeaderByteCount
                || context.partialBlockByteCount + count <= settings.maxPartialBlockByteCount
        else { throw .enhanceYourCalm }
        block.append(fragment)
        if header.flags.contains(.endHeaders) {
            first.flags.insert(.endHeaders)
            batch.byteCount -= count
            try receiveBlock(block.span, first)
        } else {
            partialBlock = (first, block)
            context.partialBlockByteCount += count
        }
    }

    func takePartialBlock() -> (header: FrameHeader, bytes: Bytes)? {
        context.partialBlockByteCount -= partialBlock?.bytes.count ?? 0
        return partialBlock.take()
    }

    private func receiveBlock(_ block: Span<UInt8>, _ header: FrameHeader) throws(HTTP2.ErrorCode) {
        let (id, endsStream) = (header.stream, header.flags.contains(.endStream))
        let key = RepeatedCalls.key(of: block)
        if let key, state == .open, id > lastStream, streams.count < maxStreamCount,
            !defersCall(endsStream: endsStream),
            let call = repeatedCalls[key]
        {
            (lastStream, lastAcceptedStream) = (id, id)
            batch.byteCount -= call.fieldByteCount
            return open(call, id, endsStream: endsStream)
        }
        if key == nil { repeatedCalls.removeAll() }
        context.head.reset(maxPlainByteCount: servesHTTP ? context.settings.maxPlainHeaderByteCount : 0)
        // Every block is decoded, because it can change the dynamic table.
        try decoder.decode(block) { [context] in context.head.append(name: $0, value: $1) }
        batch.byteCount -= context.head.storedByteCount
        guard id > lastStream else { return receiveTrailers(id, endsStream: endsStream) }
        lastStream = id
        // The final GOAWAY frame reports that the stream is not processed.
        if state == .draining { return }
        lastAcceptedStream = id
        if context.head.byteCount > context.settings.maxMetadataByteCount {
            context.clientOutput.appendReset(stream: id, .frameSizeError)
        } else if context.head.isMalformed {
            context.clientOutput.appendReset(stream: id, .protocolError)
        } else if streams.count >= maxStreamCount {
            context.clientOutput.appendReset(stream: id, .refusedStream)
        } else if servesHTTP, !context.head.isCall {
            openPlainRequest(id, encodedByteCount: block.count, endsStream: endsStream)
        } else if let rejection = CallRejection(context.head) {
            respond(to: id, rejection.block, isRequestEnded: endsStream)
        } else {
            openCall(id, key: key, endsStream: endsStream)
        }
    }

    /// Handles a second header block of a stream. No backend reads trailers, so only the end of the stream is
    /// forwarded.
    private func receiveTrailers(_ id: UInt32, endsStream: Bool) {
        guard streams[id] != nil else { return }
        guard endsStream else { return reset(id, .protocolError) }
        let isForwarded = receiveData(FrameHeader(.data, .endStream, stream: id), Span())
        assertAlways(isForwarded, "`receive` has checked the window for the end of a stream")
    }

    /// Responds to a request that no backend receives.
    private func respond(to id: UInt32, _ block: Bytes, isRequestEnded: Bool) {
        sendHeaders(block.span, stream: id, endsStream: true)
        if !isRequestEnded { context.clientOutput.appendReset(stream: id, .noError) }
    }

    // MARK: New streams

    private func openPlainRequest(_ id: UInt32, encodedByteCount: Int, endsStream: Bool) {
        // The decoded size omits the strings that the decoder has replaced by a filler.
        guard max(context.head.byteCount, encodedByteCount) <= context.settings.maxPlainHeaderByteCount else {
            var block: Bytes = []
            block.appendField(":status", "431")
            return respond(to: id, block, isRequestEnded: endsStream)
        }
        var stream = makeStream(.http, fieldByteCount: context.head.storedByteCount, endsStream: endsStream)
        let block = context.head.plainBlock
        start(&stream, id, block: block.span, endsStream: endsStream)
        streams.append(stream, id: id)
    }

    private func defersCall(endsStream: Bool) -> Bool {
        !endsStream && context.silentCallCount >= context.settings.maxSilentCallCount
    }

    /// - Parameter key: The client's block, if it can repeat.
    private func openCall(_ id: UInt32, key: UInt128?, endsStream: Bool) {
        let head = context.head
        if defersCall(endsStream: endsStream) {
            guard deferredCalls.count < context.settings.maxDeferredCallCount else {
                return context.clientOutput.appendReset(stream: id, .refusedStream)
            }
            deferredCalls[id] = DeferredCall(block: CallEncoder.independentBlock(head))
            // Streams must open no faster than `resetStreams` releases them.
            batch.streamCount -= 1
            let stream = makeStream(
                .grpc, fieldByteCount: head.storedByteCount, permitsCompression: head.permitsCompression,
                endsStream: false)
            return streams.append(stream, id: id)
        }
        var block = exchange(&context.block, with: [])
        block.removeAll(keepingCapacity: true)
        let version = encoder.version
        encoder.encode(head, repeatsTimeout: key != nil, into: &block)
        let call = RepeatedCalls.Call(
            block: block, fieldByteCount: head.storedByteCount, permitsCompression: head.permitsCompression)
        open(call, id, endsStream: endsStream)
        if encoder.version != version {
            repeatedCalls.removeAll()
        } else if let key, block.capacity <= RepeatedCalls.maxBlockByteCount {
            return repeatedCalls.insert(call, key: key)
        }
        if block.capacity <= RepeatedCalls.maxBlockByteCount { context.block = block }
    }

    private func open(_ call: RepeatedCalls.Call, _ id: UInt32, endsStream: Bool) {
        var stream = makeStream(
            .grpc, fieldByteCount: call.fieldByteCount, permitsCompression: call.permitsCompression,
            endsStream: endsStream)
        stream.isSilent = !endsStream
        if stream.isSilent { context.silentCallCount += 1 }
        start(&stream, id, block: call.block.span, endsStream: endsStream)
        streams.append(stream, id: id)
    }

    private func makeStream(
        _ backend: Backend, fieldByteCount: Int, permitsCompression: Bool = false, endsStream: Bool
    ) -> Stream {
        let byteCount = Self.deferredStreamByteCount + fieldByteCount
        streamByteCount += byteCount
        return Stream(
            backend: backend, byteCount: byteCount, isEndedByClient: endsStream, isInputClosed: endsStream,
            framing: MessageFraming(permitsCompression: permitsCompression))
    }

    /// Opens a stream in its backend.
    private func start(_ stream: inout Stream, _ id: UInt32, block: Span<UInt8>, endsStream: Bool) {
        let backendStream = openLink(stream.backend).open(clientStream: id)
        context[input: stream.backend].appendHeaders(block, stream: backendStream, endsStream: endsStream)
        stream.backendStream = backendStream
        stream.byteCount += Self.backendStreamByteCount
        streamByteCount += Self.backendStreamByteCount
        batch.streamCount -= 1
    }

    // MARK: Data

    /// Forwards the content of a DATA frame. Returns false if the frame must wait.
    func receiveData(_ header: FrameHeader, _ content: Span<UInt8>) -> Bool {
        let endsStream = header.flags.contains(.endStream)
        if let index = streams.index(of: header.stream), !content.isEmpty || endsStream {
            if streams[at: index].isEndedByClient {
                reset(header.stream, .streamClosed)
            } else if streams[at: index].isInputClosed {
                streams[at: index].isEndedByClient = endsStream
            } else if content.count > streams[at: index].inputWindow {
                // The core would drop the frame without returning it to the window of the connection.
                reset(header.stream, .flowControlError)
            } else {
                guard fitsBackendWindow(byteCount: content.count, of: streams[at: index]) else { return false }
                forward(content, of: &streams[at: index], header.stream, endsStream: endsStream)
                if endsStream, streams[at: index].framing.isInFirstMessage {
                    // The core has not responded yet, and would report that the call has no message.
                    cancel(header.stream, .cancel)
                    respond(to: header.stream, CallRejection.truncated.block, isRequestEnded: true)
                }
            }
        }
        unreturnedByteCount += header.length
        // The backend returns only the content to the window of the stream.
        if header.length > content.count, !endsStream, streams[header.stream] != nil {
            context.clientOutput.appendWindowUpdate(stream: header.stream, byteCount: header.length - content.count)
        }
        return true
    }

    /// Returns whether the backend can receive further content of a stream, or its end.
    func fitsBackendWindow(byteCount: Int, of stream: Stream) -> Bool {
        let window = link(stream.backend)?.inputWindow ?? HTTP2.defaultWindowByteCount
        let joinedCount = stream.unreadFrames.isFull ? UnreadFrames.longByteCount : 0
        return byteCount + joinedCount == 0 || byteCount + joinedCount + MessageFraming.maxGrowthByteCount <= window
    }

    private func forward(_ content: Span<UInt8>, of stream: inout Stream, _ id: UInt32, endsStream: Bool) {
        if exchange(&stream.isSilent, with: false) { context.silentCallCount -= 1 }
        if stream.backendStream == nil { startDeferred(&stream, id) }
        guard let backendStream = stream.backendStream, let link = link(stream.backend) else {
            unreachable("a started stream has a backend")
        }
        stream.inputWindow -= content.count
        if !endsStream { updateWindow(of: &stream, id) }
        stream.isEndedByClient = endsStream
        stream.isInputClosed = endsStream
        if link.backend == .grpc { return forwardMessages(content, of: &stream, id, endsStream: endsStream) }
        let flags: FrameHeader.Flags = endsStream ? .endStream : []
        context.httpInput.append(FrameHeader(.data, flags, stream: backendStream, length: content.count))
        context.httpInput.append(content)
        link.inputWindow -= content.count
    }

    private func startDeferred(_ stream: inout Stream, _ id: UInt32) {
        guard let call = deferredCalls.removeValue(forKey: id) else { unreachable("a deferred call has its block") }
        start(&stream, id, block: call.block.span, endsStream: false)
        if call.windowIncrease > 0, let backendStream = stream.backendStream {
            context.grpcInput.appendWindowUpdate(stream: backendStream, byteCount: call.windowIncrease)
        }
        // `receiveFrames` continues with DATA frames after the last stream of a batch.
        if batch.streamCount <= 0 { batch.byteCount = 0 }
    }
}
