/// The extensions about certificate policies (RFC 5280, 4.2.1.4, 4.2.1.5, 4.2.1.11 and 4.2.1.14).
struct PolicyExtensions {
    private var identifiers: Set<ObjectID> = []
    private var mappings: [(issuer: ObjectID, subject: ObjectID)] = []
    private var limits = Limits()

    /// The numbers of further certificates after which a restriction applies.
    private struct Limits {
        var requireExplicitPolicy = Int.max
        var inhibitMapping = Int.max
        var inhibitAnyPolicy = Int.max

        /// Advances to the next certificate. Self-issued certificates do not count.
        mutating func advance(past own: Limits, isSelfIssued: Bool) {
            let step = isSelfIssued ? 0 : 1
            requireExplicitPolicy = min(max(requireExplicitPolicy - step, 0), own.requireExplicitPolicy)
            inhibitMapping = min(max(inhibitMapping - step, 0), own.inhibitMapping)
            inhibitAnyPolicy = min(max(inhibitAnyPolicy - step, 0), own.inhibitAnyPolicy)
        }
    }

    // MARK: Parsing

    /// Reads the extension `certificatePolicies`. Like the following functions, it returns false if it is malformed.
    mutating func readIdentifiers(_ reader: inout DERReader) -> Bool {
        let list = reader.list { reader in
            var policy = reader.nested()
            return policy?.identifier(allowsLargeComponents: true)
        }
        identifiers = Set(list ?? [])
        return identifiers.count == list?.count
    }

    mutating func readMappings(_ reader: inout DERReader) -> Bool {
        let list = reader.list { reader -> (issuer: ObjectID, subject: ObjectID)? in
            guard var pair = reader.nested(), let issuer = pair.contents(.objectIdentifier),
                let subject = pair.contents(.objectIdentifier)
            else { return nil }
            return (ObjectID(bytes: issuer), ObjectID(bytes: subject))
        }
        mappings = list ?? []
        return list != nil
    }

    mutating func readConstraints(_ reader: inout DERReader) -> Bool {
        guard var fields = reader.nested() else { return false }
        return (!fields.isAt(.primitive(0)) || Self.read(&limits.requireExplicitPolicy, .primitive(0), &fields))
            && (!fields.isAt(.primitive(1)) || Self.read(&limits.inhibitMapping, .primitive(1), &fields))
    }

    mutating func readInhibitAnyPolicy(_ reader: inout DERReader) -> Bool {
        Self.read(&limits.inhibitAnyPolicy, .integer, &reader)
    }

    /// Reads a limit. Go ignores negative values.
    private static func read(_ limit: inout Int, _ tag: DERTag, _ reader: inout DERReader) -> Bool {
        guard let value = reader.integer(tag) else { return false }
        if value >= 0 { limit = value }
        return true
    }

    // MARK: Validation

    /// Returns true if a path, leaf first, satisfies its own policy constraints (RFC 5280, 6.1). The extensions of the
    /// trusted authority do not count.
    ///
    /// etcd accepts any policy. Therefore only the existence of a valid policy matters, and the deepest level of the
    /// RFC's tree is sufficient.
    static func areSatisfied(by path: [Certificate]) -> Bool {
        guard let leaf = path.dropLast().first?.extensions.policies else { return true }
        var limits = Limits()
        // The policies that the next certificate can continue; nil after a certificate without policies.
        var expected: Set<ObjectID>? = [.anyPolicy]
        for authority in path.dropFirst().dropLast().reversed() {
            let own = authority.extensions.policies
            let isSelfIssued = authority.subject.encoding == authority.issuer.encoding
            expected = own.validPolicies(expected, allowsAnyPolicy: limits.inhibitAnyPolicy > 0 || isSelfIssued)
            if let valid = expected {
                guard let mapped = own.map(valid, isInhibited: limits.inhibitMapping == 0) else { return false }
                expected = mapped
            }
            limits.advance(past: own.limits, isSelfIssued: isSelfIssued)
        }
        if limits.requireExplicitPolicy > 1 && leaf.limits.requireExplicitPolicy > 0 { return true }
        return leaf.validPolicies(expected, allowsAnyPolicy: limits.inhibitAnyPolicy > 0)?.isEmpty == false
    }

    private func validPolicies(_ expected: Set<ObjectID>?, allowsAnyPolicy: Bool) -> Set<ObjectID>? {
        guard let expected, !identifiers.isEmpty else { return nil }
        let named = identifiers.subtracting([.anyPolicy])
        let valid = expected.contains(.anyPolicy) ? named : named.intersection(expected)
        return allowsAnyPolicy && identifiers.contains(.anyPolicy) ? valid.union(expected) : valid
    }

    /// Returns the policies after the mappings; nil if a mapping is invalid.
    private func map(_ valid: Set<ObjectID>, isInhibited: Bool) -> Set<ObjectID>? {
        let unmapped = valid.subtracting(mappings.map(\.issuer))
        if isInhibited { return unmapped }
        guard !mappings.contains(where: { $0.issuer == .anyPolicy || $0.subject == .anyPolicy }) else { return nil }
        return unmapped.union(
            mappings.filter { valid.contains($0.issuer) || valid.contains(.anyPolicy) }.map(\.subject))
    }
}
