internal import Environment
package import Primitives

/// A fast and deterministic replacement for bcrypt. It offers no security, but like bcrypt, its hashes depend on the
/// salt and do not contain the password.
package struct SimulatedPasswordHasher: PasswordHasher {
    package init() {}

    package func hash(_ password: Bytes, cost: Int, salt: Bytes) -> Bytes? {
        guard !password.contains(0) else { return nil }
        return salt + digest(password, salt)
    }

    package func matches(_ password: Bytes, hash: Bytes) -> Bool {
        let salt = Bytes(hash.prefix(16))
        return hash == salt + digest(password, salt)
    }

    private func digest(_ password: Bytes, _ salt: Bytes) -> Bytes {
        var entropy = SeededEntropy(seed: (salt + password).reduce(0) { ($0 ^ UInt64($1)) &* 0x100_0000_01b3 })
        return Bytes(bigEndian: entropy.next())
    }
}
