/// A metric with a sample for each set of labels: a snapshot for one scrape.
package struct MetricFamily: Sendable {
    /// The type of a metric.
    package enum Kind: String, Sendable {
        case counter, gauge, histogram
    }

    package let name: String
    package let help: String
    package let kind: Kind
    package let samples: [MetricSample]

    package init(_ kind: Kind, _ name: String, _ help: String, _ samples: [MetricSample]) {
        self.name = name
        self.help = help
        self.kind = kind
        self.samples = samples
    }

    /// Creates a counter without labels.
    package static func counter(_ name: String, _ help: String, _ value: some BinaryInteger) -> MetricFamily {
        MetricFamily(.counter, name, help, [MetricSample(value)])
    }

    /// Creates a gauge without labels.
    package static func gauge(_ name: String, _ help: String, _ value: some BinaryInteger) -> MetricFamily {
        MetricFamily(.gauge, name, help, [MetricSample(value)])
    }

    package static func gauge(_ name: String, _ help: String, _ value: Bool) -> MetricFamily {
        gauge(name, help, value ? 1 : 0)
    }

    package static func histogram(_ name: String, _ help: String, _ value: Histogram) -> MetricFamily {
        MetricFamily(.histogram, name, help, [MetricSample(value)])
    }

    /// Creates a gauge that is always 1 and has the text as a label.
    package static func text(_ name: String, _ help: String, label: String, _ text: String) -> MetricFamily {
        MetricFamily(.gauge, name, help, [MetricSample(1, [MetricLabel(label, text)])])
    }
}

/// One time series of a metric: its labels and its value.
package struct MetricSample: Sendable {
    /// A number or a histogram.
    package enum Value: Sendable {
        case number(Double)
        case histogram(Histogram)
    }

    /// Invariant: sorted by name.
    package let labels: [MetricLabel]
    package let value: Value

    package init(_ value: some BinaryInteger, _ labels: [MetricLabel] = []) {
        self.init(Double(value), labels)
    }

    package init(_ value: Double, _ labels: [MetricLabel] = []) {
        self.labels = labels
        self.value = .number(value)
    }

    package init(_ histogram: Histogram, _ labels: [MetricLabel] = []) {
        self.labels = labels
        value = .histogram(histogram)
    }
}

/// The name and value of a label.
package struct MetricLabel: Sendable {
    package let name: String
    package let value: String

    package init(_ name: String, _ value: String) {
        self.name = name
        self.value = value
    }
}
