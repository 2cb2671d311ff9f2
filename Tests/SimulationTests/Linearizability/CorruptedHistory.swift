import Environment
import EtcdMessages
import Primitives
import Simulation

extension History {
    /// Changes one response, time or outcome.
    mutating func corrupt(_ entropy: inout SeededEntropy) {
        let index = Int(entropy.next() % UInt64(operations.count))
        var operation = operations[index]
        let step = Int64(entropy.next() % 2) * 2 - 1
        switch operation.outcome {
        case .completed(.range(var response), let time):
            switch entropy.next() % 3 {
            case 0: response.header?.revision += step
            case 1: if !response.kvs.isEmpty { response.kvs[0].modRevision += step }
            default: if !response.kvs.isEmpty { response.kvs[0].value = Bytes(text: "v\(entropy.next() % 3)") }
            }
            operation.outcome = .completed(.range(response), at: time)
        case .completed(.put(var response), let time):
            response.header?.revision += step
            operation.outcome = .completed(.put(response), at: time)
        case .completed(.deleteRange(var response), let time):
            response.deleted = max(0, response.deleted + step)
            operation.outcome = .completed(.deleteRange(response), at: time)
        case .completed(.txn, _): operation.outcome = .failed
        case .unknown: operation.outcome = .failed
        default: break
        }
        if entropy.next() % 4 == 0, case .completed(let response, _) = operation.outcome {
            operation.outcome = .completed(response, at: operation.call)
        }
        operations[index] = operation
    }
}
