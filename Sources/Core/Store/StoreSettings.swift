/// Settings of the store.
package struct StoreSettings: Sendable {
    package var bolt: BoltSettings

    package init(bolt: BoltSettings = BoltSettings()) {
        self.bolt = bolt
    }
}
