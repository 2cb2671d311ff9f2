import Environment
import EtcdMessages
import Primitives
import Simulation
import Testing

/// Compares the checker with a brute-force search, and checks its number of steps.
@Suite struct RandomHistoryTests {
    @Test func historiesOfAStoreAreLinearizable() {
        var entropy = SeededEntropy(seed: 1)
        for _ in 0..<300 {
            let history = RandomHistory(operationCount: 40, keyCount: 3).make(&entropy)
            let verdict = LinearizabilityChecker().check(history)
            guard case .linearizable = verdict else {
                Issue.record("\(verdict)")
                return
            }
        }
    }

    /// Valid histories and histories with an error, each with seven operations. The checker must agree with the
    /// brute-force search.
    @Test func resultsEqualThoseOfTheDefinition() {
        var entropy = SeededEntropy(seed: 2)
        var counts = [true: 0, false: 0]
        for _ in 0..<3000 {
            var history = RandomHistory(operationCount: 7, unknownPercent: 50, valueCount: 3).make(&entropy)
            if entropy.next() % 4 > 0 { history.corrupt(&entropy) }
            let isLinearizable = BruteForce.isLinearizable(history)
            let verdict = LinearizabilityChecker().check(history)
            counts[isLinearizable, default: 0] += 1
            switch verdict {
            case .linearizable: #expect(isLinearizable, "\(history)")
            case .violated(let text): #expect(!isLinearizable, "\(text): \(history)")
            case .undecided(let text): Issue.record("\(text)")
            }
        }
        #expect(counts[true, default: 0] > 500 && counts[false, default: 0] > 500, "\(counts)")
    }

    /// Ten clients and ten thousand operations. 5 % of the writes have an unknown outcome.
    @Test func tenThousandOperationsRequireFewSteps() {
        var entropy = SeededEntropy(seed: 3)
        let history = RandomHistory(clientCount: 10, operationCount: 10_000, keyCount: 10, unknownPercent: 5)
            .make(&entropy)
        let verdict = LinearizabilityChecker().check(history)
        guard case .linearizable(let found) = verdict else {
            Issue.record("\(verdict)")
            return
        }
        #expect(found.stepCount < 100_000, "\(found.stepCount)")
    }

    /// Many equal writes with unknown outcomes on one key. The search is short because the checker remembers visited
    /// states.
    @Test func equalWritesAreSearchedOnce() {
        var entropy = SeededEntropy(seed: 4)
        for _ in 0..<20 {
            let history = RandomHistory(
                clientCount: 10, operationCount: 600, keyCount: 1, unknownPercent: 60, valueCount: 2
            ).make(&entropy)
            guard case .linearizable = LinearizabilityChecker().check(history) else {
                Issue.record("not linearizable or undecided")
                return
            }
        }
    }

    @Test func theSearchStopsAtItsLimits() {
        var entropy = SeededEntropy(seed: 5)
        let history = RandomHistory(operationCount: 100).make(&entropy)
        var checker = LinearizabilityChecker()
        checker.maxStepCount = 3
        guard case .undecided = checker.check(history) else {
            Issue.record("the search did not stop")
            return
        }
    }
}
