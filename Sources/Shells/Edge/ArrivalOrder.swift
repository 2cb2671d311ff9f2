internal import DequeModule

/// Elements with unique numbers, in the order of their arrival. All operations take constant time on average.
package struct ArrivalOrder<Element> {
    /// Each element with its position in the sequence of all arrivals.
    private var elements: [UInt64: (element: Element, position: UInt64)] = [:]
    /// The arrivals, including those of removed elements. The first one is always current.
    private var order = Deque<(number: UInt64, position: UInt64)>()
    private var nextPosition: UInt64 = 0

    package init() {}

    package var count: Int { elements.count }

    package var oldest: Element? { order.first.flatMap { elements[$0.number]?.element } }

    /// Adds an element. It replaces an earlier element with the same number.
    package mutating func append(_ element: Element, number: UInt64) {
        remove(number: number)
        elements[number] = (element, nextPosition)
        order.append((number, nextPosition))
        nextPosition += 1
    }

    @discardableResult
    package mutating func remove(number: UInt64) -> Element? {
        guard let removed = elements.removeValue(forKey: number) else { return nil }
        if order.count > 2 * elements.count + 64 {
            order.removeAll { [elements] in elements[$0.number]?.position != $0.position }
        }
        while let first = order.first, elements[first.number]?.position != first.position { order.removeFirst() }
        return removed.element
    }
}
