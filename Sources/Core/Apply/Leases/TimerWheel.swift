/// Timers with numeric IDs. Setting, moving or canceling a timer takes constant time.
///
/// This is a hierarchical timing wheel (Varghese and Lauck, 1987). Times are in ticks and written in base 64. The
/// highest digit in which a deadline differs from the current time determines the timer's level, and the value of that
/// digit its slot. When the current time reaches a slot, its timers move to lower levels. Each timer therefore moves at
/// most once per level.
///
/// ```
///   level 7     level 1             level 0
///  +-+- -+-+   +-+- -+-+    64     +-+- -+-+    one tick
///  | | ...| |  | | ...| |  ticks   | | ...| |    per slot
///  +-+- -+-+   +-+- -+-+  per slot +-+- -+-+
/// ```
///
/// Timers that expire in the same tick are returned in the order in which they entered its slot.
package struct TimerWheel {
    private struct Timer {
        /// The effective deadline; `idle` if the timer is not set.
        var deadline: UInt64
        var previous: UInt32
        var next: UInt32
    }

    private static let idle = UInt64.max
    private static let none = UInt32.max
    private static let digitBitCount = 6
    private static let slotCount = 1 << digitBitCount
    private static let levelCount = 8
    /// Upper bound of all deadlines. With a tick of 1 ms, this is 8900 years.
    package static let endOfTime: UInt64 = 1 << (digitBitCount * levelCount) - 1

    private var timers: [Timer] = []
    /// First and last timer of each slot, ordered by level.
    private var heads = [UInt32](repeating: none, count: levelCount * slotCount)
    private var tails = [UInt32](repeating: none, count: levelCount * slotCount)
    /// Bit mask of the slots with timers, for each level.
    private var occupied = [UInt64](repeating: 0, count: levelCount)
    /// The current time in ticks. All timers with earlier deadlines were returned.
    private var present: UInt64
    package private(set) var count = 0

    /// - Parameter now: The current time in ticks.
    package init(now: UInt64) {
        present = now
    }

    // MARK: Setting

    /// Sets or moves a timer. If its deadline has passed, the next `takeExpired` returns it.
    package mutating func set(_ number: Int, deadline: UInt64) {
        cancel(number)
        while timers.count <= number {
            timers.append(Timer(deadline: Self.idle, previous: Self.none, next: Self.none))
        }
        timers[number].deadline = min(max(deadline, present), Self.endOfTime - 1)
        append(number)
        count += 1
    }

    /// Cancels a timer. Ignores a timer that is not set.
    package mutating func cancel(_ number: Int) {
        guard isSet(number) else { return }
        unlink(number)
        timers[number].deadline = Self.idle
        count -= 1
    }

    package func isSet(_ number: Int) -> Bool {
        number < timers.count && timers[number].deadline != Self.idle
    }

    /// Cancels all timers.
    package mutating func removeAll() {
        self = TimerWheel(now: present)
    }

    // MARK: Time

    /// Removes and returns expired timers, the earliest first.
    ///
    /// - Parameters:
    ///   - now: The current time in ticks.
    ///   - limit: The maximum number of timers to return. The next call returns the remaining ones.
    package mutating func takeExpired(now: UInt64, limit: Int) -> [Int] {
        var expired: [Int] = []
        while let event = nextEvent, event.time <= now {
            present = max(present, event.time)
            if event.level == 0 {
                while expired.count < limit, heads[event.slot] != Self.none {
                    let number = Int(heads[event.slot])
                    cancel(number)
                    expired.append(number)
                }
                if expired.count == limit { return expired }
            } else {
                moveDown(event.slot, level: event.level)
            }
        }
        present = max(present, now)
        return expired
    }

    /// Lower bound of the next deadline in ticks; nil if no timer is set.
    package var nextDeadline: UInt64? { nextEvent?.time }

    private struct Event {
        var time: UInt64
        var level: Int
        /// Index in `heads`.
        var slot: Int
    }

    /// The next slot to process. Timers on a lower level always have earlier deadlines than those on a higher one.
    /// Within a level, no timer is in a slot before the current time.
    private var nextEvent: Event? {
        for level in 0..<Self.levelCount where occupied[level] != 0 {
            let digit = occupied[level].trailingZeroBitCount
            let shift = Self.digitBitCount * level
            let lowerDigits = (UInt64(1) << (shift + Self.digitBitCount)) - 1
            let time = (present & ~lowerDigits) | (UInt64(digit) << shift)
            return Event(time: time, level: level, slot: level * Self.slotCount + digit)
        }
        return nil
    }

    private mutating func moveDown(_ slot: Int, level: Int) {
        var current = heads[slot]
        heads[slot] = Self.none
        tails[slot] = Self.none
        occupied[level] &= ~(1 << UInt64(slot % Self.slotCount))
        while current != Self.none {
            let number = Int(current)
            current = timers[number].next
            append(number)
        }
    }

    // MARK: Lists

    private func slot(of deadline: UInt64) -> Int {
        let difference = (deadline ^ present) | UInt64(Self.slotCount - 1)
        let level = (UInt64.bitWidth - 1 - difference.leadingZeroBitCount) / Self.digitBitCount
        let digit = Int(deadline >> (Self.digitBitCount * level)) & (Self.slotCount - 1)
        return level * Self.slotCount + digit
    }

    private mutating func append(_ number: Int) {
        let slot = slot(of: timers[number].deadline)
        let last = tails[slot]
        timers[number].previous = last
        timers[number].next = Self.none
        tails[slot] = UInt32(number)
        if last == Self.none {
            heads[slot] = UInt32(number)
            occupied[slot / Self.slotCount] |= 1 << UInt64(slot % Self.slotCount)
        } else {
            timers[Int(last)].next = UInt32(number)
        }
    }

    private mutating func unlink(_ number: Int) {
        let slot = slot(of: timers[number].deadline)
        let (previous, next) = (timers[number].previous, timers[number].next)
        if previous == Self.none { heads[slot] = next } else { timers[Int(previous)].next = next }
        if next == Self.none { tails[slot] = previous } else { timers[Int(next)].previous = previous }
        if heads[slot] == Self.none { occupied[slot / Self.slotCount] &= ~(1 << UInt64(slot % Self.slotCount)) }
    }
}
