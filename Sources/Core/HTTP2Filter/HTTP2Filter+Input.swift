internal import Primitives

/// The frames from the client.
extension HTTP2Filter {
    /// The result of `receive`.
    package struct Progress: Equatable, Sendable {
        /// Number of bytes that the filter has processed. The owner must pass the rest again.
        package var byteCount: Int
        package var next: Next

        /// The condition for the next call of `receive`.
        package enum Next: Sendable {
            /// The filter needs more input.
            case input
            /// The batch is complete. The filter continues after the backends have processed it.
            case batch
            /// The filter continues after further output of a backend, which contains its flow-control window.
            case backend
        }
    }

    /// Maximum number of the client's SETTINGS frames that wait for a backend.
    private static var maxOwedAcknowledgementCount: Int { 1000 }

    /// Processes one batch of the complete frames at the start of `bytes`. A violation of the protocol closes the
    /// connection.
    package func receive(_ bytes: Span<UInt8>, now: UInt64) -> Progress {
        batch = (context.settings.batchStreamCount, context.settings.batchStreamCount, HTTP2.defaultWindowByteCount)
        var progress = Progress(byteCount: 0, next: .input)
        do {
            try receiveFrames(bytes, now: now, &progress)
        } catch {
            close(error)
        }
        if progress.byteCount > 0 { keepalive.receivedInput(now: now) }
        if unreturnedByteCount >= FilterSettings.connectionWindowByteCount / 4, !isClosed {
            context.clientOutput.appendWindowUpdate(stream: 0, byteCount: exchange(&unreturnedByteCount, with: 0))
        }
        closeIfDrained()
        return progress
    }

    private func receiveFrames(_ bytes: Span<UInt8>, now: UInt64, _ progress: inout Progress) throws(HTTP2.ErrorCode) {
        if case .awaitingPreface(let deadline) = state {
            let preface = HTTP2.preface
            guard bytes.count >= preface.count else { return }
            guard bytes.extracting(first: preface.count).equals(preface.span) else { throw .protocolError }
            progress.byteCount = preface.count
            state = .awaitingSettings(deadline: deadline)
        }
        while !isClosed, case let start = progress.byteCount + FrameHeader.byteCount, start <= bytes.count {
            let header = FrameHeader(bytes, at: progress.byteCount)
            guard header.length <= HTTP2.defaultFrameByteCount else { throw .frameSizeError }
            guard start + header.length <= bytes.count else { return }
            // A new request belongs to the batch of its HEADERS frame.
            if batch.byteCount <= 0 || batch.streamCount <= 0 && header.kind != .data {
                progress.next = .batch
                return
            }
            guard try receive(header, bytes.extracting(start..<start + header.length), now: now) else {
                progress.next = .backend
                return
            }
            batch.byteCount -= FrameHeader.byteCount + header.length
            progress.byteCount = start + header.length
        }
    }

    /// Returns false if the frame must wait for the window of its backend.
    private func receive(_ header: FrameHeader, _ payload: Span<UInt8>, now: UInt64) throws(HTTP2.ErrorCode) -> Bool {
        try check(header)
        // Trailers end a stream, which releases its joined content. A decoded block cannot wait.
        if header.kind == .headers || header.kind == .continuation, header.stream <= lastStream,
            let stream = streams[header.stream], !fitsBackendWindow(byteCount: 0, of: stream)
        {
            return false
        }
        switch header.kind {
        case .data: return receiveData(header, payload.extracting(try Self.content(of: payload, header)))
        case .headers: try receiveHeaders(header, payload.extracting(try Self.content(of: payload, header)))
        case .continuation: try receiveContinuation(header, payload)
        case .resetStream: cancel(header.stream, .cancel)
        case .settings: try receiveSettings(header, payload)
        case .ping: receivePing(header, payload, now: now)
        case .windowUpdate: try receiveWindowUpdate(header.stream, Int(payload.uint32(at: 0) & HTTP2.maxNumber))
        case .pushPromise: throw .protocolError
        case .priority, .goAway, .unknown: break
        }
        return true
    }

    /// Checks the order, the stream and the length of a frame (RFC 9113, section 6).
    private func check(_ header: FrameHeader) throws(HTTP2.ErrorCode) {
        if case .awaitingSettings = state, header.kind != .settings { throw .protocolError }
        guard partialBlock?.header.stream == (header.kind == .continuation ? header.stream : nil) else {
            throw .protocolError
        }
        switch header.kind {
        case .data, .headers, .priority, .resetStream: if header.stream == 0 { throw .protocolError }
        case .settings, .ping, .goAway: if header.stream != 0 { throw .protocolError }
        case .windowUpdate, .continuation, .pushPromise, .unknown: break
        }
        let hasValidLength =
            switch header.kind {
            case .priority: header.length == 5
            case .resetStream, .windowUpdate: header.length == 4
            case .settings where header.flags.contains(.acknowledgement): header.length == 0
            case .settings: header.length % HTTP2.Setting.byteCount == 0
            case .ping: header.length == 8
            case .goAway: header.length >= 8
            case .data, .headers, .continuation, .pushPromise, .unknown: true
            }
        guard hasValidLength else { throw .frameSizeError }
    }

    /// Returns the range of the payload of a DATA or HEADERS frame without padding and priority.
    private static func content(of payload: Span<UInt8>, _ header: FrameHeader) throws(HTTP2.ErrorCode) -> Range<Int> {
        let isPadded = header.flags.contains(.padded)
        let start = (isPadded ? 1 : 0) + (header.kind == .headers && header.flags.contains(.priority) ? 5 : 0)
        guard start <= payload.count else { throw .frameSizeError }
        let end = payload.count - (isPadded ? Int(payload[0]) : 0)
        guard start <= end else { throw .protocolError }
        return start..<end
    }

    // MARK: Connection

    private func receiveSettings(_ header: FrameHeader, _ payload: Span<UInt8>) throws(HTTP2.ErrorCode) {
        if case .awaitingSettings = state { state = .open }
        guard !header.flags.contains(.acknowledgement) else { return }
        guard owedAcknowledgementCount < Self.maxOwedAcknowledgementCount else { throw .enhanceYourCalm }
        let previous = (clientStreamWindow, clientFrameByteCount)
        for offset in stride(from: 0, to: payload.count, by: HTTP2.Setting.byteCount) {
            let value = payload.uint32(at: offset + 2)
            switch HTTP2.Setting(rawValue: UInt16(payload.uint32(at: offset) >> 16)) {
            case .initialWindowSize:
                guard value <= HTTP2.maxNumber else { throw .flowControlError }
                clientStreamWindow = value
            case .maxFrameSize:
                guard value >= HTTP2.defaultFrameByteCount, value < 1 << 24 else { throw .protocolError }
                clientFrameByteCount = value
            case .headerTableSize, .enablePush, .maxConcurrentStreams, .maxHeaderListSize, nil: break
            }
        }
        if clientStreamWindow < previous.0 || clientFrameByteCount < previous.1 { hasLowerSettings = true }
        if previous != (clientStreamWindow, clientFrameByteCount) {
            forEachLink { link in
                sendSettings(to: link)
                // A backend visits all of its streams.
                batch.streamCount = 0
            }
        }
        owedAcknowledgementCount += 1
        acknowledgeSettings()
    }

    /// Acknowledges the client's settings. The client applies them at the acknowledgement, which must therefore precede
    /// all output that uses a higher limit, and follow all output that exceeds a lower one.
    func acknowledgeSettings() {
        var isApplied = true
        forEachLink { if $0.unacknowledgedSettingsCount > 0 { isApplied = false } }
        guard !isClosed, isApplied || !hasLowerSettings else { return }
        hasLowerSettings = false
        for _ in 0..<exchange(&owedAcknowledgementCount, with: 0) {
            context.clientOutput.append(FrameHeader(.settings, .acknowledgement))
        }
    }

    private func receivePing(_ header: FrameHeader, _ payload: Span<UInt8>, now: UInt64) {
        if header.flags.contains(.acknowledgement) {
            if case .announcingShutdown = state, payload.uint32(at: 0) == Self.shutdownPing { stopAcceptingStreams() }
            return
        }
        context.clientOutput.append(FrameHeader(.ping, .acknowledgement, length: payload.count))
        context.clientOutput.append(payload)
        // etcd serves such a connection with Go's HTTP server, which does not limit pings.
        if servesHTTP { return }
        if !keepalive.admitPing(now: now, hasCalls: !streams.isEmpty, context.settings) {
            close(.enhanceYourCalm, text: "too_many_pings")
        }
    }

    private func receiveWindowUpdate(_ id: UInt32, _ increase: Int) throws(HTTP2.ErrorCode) {
        if id == 0 {
            guard increase > 0 else { throw .protocolError }
            guard outputWindow + increase <= HTTP2.maxNumber else { throw .flowControlError }
            outputWindow += increase
            return forEachLink { releaseHeldFrames(of: $0) }
        }
        guard let stream = streams[id] else { return }
        guard increase > 0 else { return reset(id, .protocolError) }
        if let backendStream = stream.backendStream {
            context[input: stream.backend].appendWindowUpdate(stream: backendStream, byteCount: increase)
        } else if let earlier = deferredCalls[id]?.windowIncrease {
            guard earlier + increase <= HTTP2.maxNumber else { return reset(id, .flowControlError) }
            deferredCalls[id]?.windowIncrease += increase
        }
    }
}
