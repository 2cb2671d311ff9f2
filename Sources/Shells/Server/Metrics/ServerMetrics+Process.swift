internal import Platform
internal import Primitives

extension ProcessStatistics {
    /// Metrics of the process as in Go's Prometheus client, and etcd's metrics of file descriptors. Unavailable values
    /// are omitted.
    var families: [MetricFamily] {
        func gauge(_ name: String, _ help: String, _ value: Double?) -> MetricFamily {
            MetricFamily(.gauge, name, help, value.map { [MetricSample($0)] } ?? [])
        }
        func counter(_ name: String, _ help: String, _ value: Double?) -> MetricFamily {
            MetricFamily(.counter, name, help, value.map { [MetricSample($0)] } ?? [])
        }
        let openFiles = openFileCount.map { Double($0) }
        let maxFiles = maxFileCount.map { Double($0) }
        return [
            counter(
                "process_cpu_seconds_total", "Total user and system CPU time spent in seconds.", cpuSeconds),
            gauge("process_open_fds", "Number of open file descriptors.", openFiles),
            gauge("process_max_fds", "Maximum number of open file descriptors.", maxFiles),
            gauge(
                "process_virtual_memory_bytes", "Virtual memory size in bytes.", virtualByteCount.map { Double($0) }),
            gauge(
                "process_virtual_memory_max_bytes", "Maximum amount of virtual memory available in bytes.",
                maxVirtualByteCount.map { Double($0) }),
            gauge(
                "process_resident_memory_bytes", "Resident memory size in bytes.", residentByteCount.map { Double($0) }),
            gauge(
                "process_start_time_seconds", "Start time of the process since unix epoch in seconds.",
                startUnixSeconds),
            counter(
                "process_network_receive_bytes_total", "Number of bytes received by the process over the network.",
                receivedByteCount.map { Double($0) }),
            counter(
                "process_network_transmit_bytes_total", "Number of bytes sent by the process over the network.",
                sentByteCount.map { Double($0) }),
            gauge("os_fd_used", "The number of used file descriptors.", openFiles),
            gauge("os_fd_limit", "The file descriptor limit.", maxFiles),
        ]
    }
}

/// Variables of the process for `/debug/vars`.
enum ProcessVariables {
    /// The variables of every Go program, and etcd's `file_descriptor_limit`. `memstats` contains only the fields of
    /// Go's that have an equivalent here.
    static var all: [JSONMember] {
        let heap = ProcessStatistics.heapByteCounts
        let process = ProcessStatistics()
        return [
            JSONMember("cmdline", .array(ProcessStatistics.commandLine.map { .string(text: $0) })),
            JSONMember("file_descriptor_limit", .number(process.maxFileCount ?? 0)),
            JSONMember(
                "memstats",
                .object([
                    JSONMember("Alloc", .number(heap.used)),
                    JSONMember("Sys", .number(process.residentByteCount ?? 0)),
                    JSONMember("HeapAlloc", .number(heap.used)),
                    JSONMember("HeapSys", .number(heap.reserved)),
                    JSONMember("HeapIdle", .number(heap.reserved - heap.used)),
                    JSONMember("HeapInuse", .number(heap.used)),
                ])),
        ]
    }
}

/// Metrics of etcd's v2 store and gRPC proxy. This process has neither, so the values are always 0. Dashboards still
/// find the metrics.
extension ServerMetrics {
    var constantFamilies: [MetricFamily] { oldStoreFamilies + proxyFamilies }

    private var oldStoreFamilies: [MetricFamily] {
        func actions(_ names: [String]) -> [MetricSample] { names.map { MetricSample(0, [MetricLabel("action", $0)]) } }
        return [
            .counter("etcd_debugging_store_expires_total", "Total number of expired keys.", 0),
            MetricFamily(
                .counter, "etcd_debugging_store_reads_total",
                "Total number of reads action by (get/getRecursive), local to this member.", actions(["getRecursive"])),
            .counter(
                "etcd_debugging_store_watch_requests_total",
                "Total number of incoming watch requests (new or reestablished).", 0),
            .gauge("etcd_debugging_store_watchers", "Count of currently active watchers.", 0),
            MetricFamily(
                .counter, "etcd_debugging_store_writes_total",
                "Total number of writes (e.g. set/compareAndDelete) seen by this member.", actions(["create", "set"])),
        ]
    }

    private var proxyFamilies: [MetricFamily] {
        [
            .gauge("etcd_grpc_proxy_cache_hits_total", "Total number of cache hits", 0),
            .gauge("etcd_grpc_proxy_cache_keys_total", "Total number of keys/ranges cached", 0),
            .gauge("etcd_grpc_proxy_cache_misses_total", "Total number of cache misses", 0),
            .counter("etcd_grpc_proxy_events_coalescing_total", "Total number of events coalescing", 0),
            .gauge("etcd_grpc_proxy_watchers_coalescing_total", "Total number of current watchers coalescing", 0),
        ]
    }
}
