extension Array {
    /// Returns the index of the first element that meets a condition, or `count`, by a binary search.
    ///
    /// - Precondition: All later elements meet it, too.
    @inlinable
    package func partitioningIndex(where isInSecondPart: (Element) -> Bool) -> Int {
        var low = 0
        var high = count
        while low < high {
            let middle = (low + high) / 2
            if isInSecondPart(self[middle]) { high = middle } else { low = middle + 1 }
        }
        return low
    }
}
