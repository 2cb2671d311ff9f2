// swift-tools-version:6.2
import PackageDescription

// Targets are listed from the lowest layer to the highest, and may depend only on targets above them in this list.
// docs/architecture.md explains the layers; Scripts/check enforces the order and the imports.

/// Coverage for libFuzzer. `Fuzz/run` optimizes only this package, so that a build takes minutes less than a release
/// build.
let fuzzing = SwiftSetting.unsafeFlags(["-O", "-gline-tables-only", "-sanitize=fuzzer"], .when(traits: ["Fuzzing"]))

let settings: [SwiftSetting] = [
    .swiftLanguageMode(.v6),
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("InternalImportsByDefault"),
    .enableUpcomingFeature("MemberImportVisibility"),
    .strictMemorySafety(),
    .treatAllWarnings(as: .error),
    // Checks of exclusive access to memory take 4 to 6 % of a call's CPU time. The simulator and the tests keep them.
    .unsafeFlags(
        ["-cross-module-optimization", "-enforce-exclusivity=unchecked"], .when(configuration: .release)),
    .unsafeFlags(["-enforce-exclusivity=checked"], .when(traits: ["Simulation"])),
    fuzzing,
]

let testSettings: [SwiftSetting] = [
    .swiftLanguageMode(.v6),
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("InternalImportsByDefault"),
    .enableUpcomingFeature("MemberImportVisibility"),
    .treatAllWarnings(as: .error),
]

/// The archives of the gRPC core and of the libraries that only it uses. A shared core needs 10 to 20 % more CPU time
/// per call.
let gRPCArchives: [LinkerSetting] = {
    let abseil = [
        "bad_optional_access", "bad_variant_access", "base", "city", "civil_time", "cord", "cord_internal",
        "cordz_functions", "cordz_handle", "cordz_info", "debugging_internal", "demangle_internal",
        "exponential_biased",
        "graphcycles_internal", "hash", "hashtablez_sampler", "int128", "low_level_hash", "malloc_internal",
        "random_internal_platform", "random_internal_pool_urbg", "random_internal_randen",
        "random_internal_randen_hwaes",
        "random_internal_randen_hwaes_impl", "random_internal_randen_slow", "random_internal_seed_material",
        "random_seed_gen_exception", "random_seed_sequences", "raw_hash_set", "raw_logging_internal", "spinlock_wait",
        "stacktrace", "status", "statusor", "str_format_internal", "strerror", "strings", "strings_internal",
        "symbolize",
        "synchronization", "throw_delegate", "time", "time_zone",
    ]
    let names = ["grpc", "gpr", "address_sorting", "upb", "re2", "cares"] + abseil.map { "absl_" + $0 }
    let arguments = ["--start-group"] + names.map { "-l:lib\($0).a" } + ["--end-group", "-lssl", "-lcrypto", "-lz"]
    return [.unsafeFlags(arguments.flatMap { ["-Xlinker", $0] })]
}()

/// A module in a layer, which is a folder under `Sources`.
func module(_ name: String, layer: String, _ dependencies: [Target.Dependency]) -> Target {
    .target(name: name, dependencies: dependencies, path: "Sources/\(layer)/\(name)", swiftSettings: settings)
}

/// Messages, interfaces and utilities.
func base(_ name: String, _ dependencies: [Target.Dependency] = []) -> Target {
    module(name, layer: "Base", dependencies)
}

/// Everything that decides about data: pure, synchronous and deterministic.
func core(_ name: String, _ dependencies: [Target.Dependency] = []) -> Target {
    module(name, layer: "Core", dependencies)
}

/// Threads, sockets, files and clocks.
func shell(_ name: String, _ dependencies: [Target.Dependency] = []) -> Target {
    module(name, layer: "Shells", dependencies)
}

/// The simulator and the benchmark, which are not part of the server.
func tool(_ name: String, _ dependencies: [Target.Dependency] = []) -> Target {
    module(name, layer: "Tools", dependencies)
}

func program(_ name: String, layer: String, _ dependencies: [Target.Dependency]) -> Target {
    .executableTarget(
        name: name, dependencies: dependencies, path: "Sources/\(layer)/\(name)", swiftSettings: settings)
}

/// The tests of a module, under `Tests/`.
func tests(of name: String, _ dependencies: [Target.Dependency] = [], resources: [Resource] = []) -> Target {
    .testTarget(
        name: "\(name)Tests", dependencies: [.init(stringLiteral: name)] + dependencies, resources: resources,
        swiftSettings: testSettings)
}

/// The dependencies of `martlet`, whose sources the fuzzer of configuration files also compiles.
let serverProgramDependencies: [Target.Dependency] = [
    "Auth", "CYAML", "Certificates", "ClientAPI", "Edge", "Environment", "GRPCCore", "Gateway", "HTTP", "HTTP2Filter",
    "HTTPMessages", "Node",
    "Platform", "Primitives", "Server", "Watch", .product(name: "Logging", package: "swift-log"),
]

let package = Package(
    name: "martlet",
    products: [
        .executable(name: "martlet", targets: ["martlet"]),
        .executable(name: "martlet-bench", targets: ["martlet-bench"]),
        .executable(name: "martlet-sim", targets: ["martlet-sim"]),
        .executable(name: "martletutl", targets: ["martletutl"]),
        .library(name: "Server", targets: ["Server"]),
    ],
    traits: [
        .trait(
            name: "Simulation",
            description:
                "Known bugs (Canary) and coverage marks for martlet-sim; nothing that is shipped is built with it."),
        .trait(name: "Fuzzing", description: "Coverage instrumentation and libFuzzer for martlet-fuzz (Fuzz/run)."),
    ],
    dependencies: [
        .package(url: "https://github.com/apple/swift-argument-parser.git", from: "1.6.0"),
        .package(url: "https://github.com/apple/swift-collections.git", from: "1.1.0"),
        .package(url: "https://github.com/apple/swift-log.git", from: "1.6.0"),
        .package(url: "https://github.com/apple/swift-nio.git", from: "2.101.2"),
    ],
    targets: [
        // C libraries
        .systemLibrary(
            name: "CGRPC", path: "Sources/Shells/CGRPC", providers: [.apt(["libgrpc-dev"])]),
        .systemLibrary(
            name: "CProtobufC", path: "Sources/Base/CProtobufC", pkgConfig: "libprotobuf-c",
            providers: [.apt(["libprotobuf-c-dev"])]),
        .systemLibrary(
            name: "COpenSSL", path: "Sources/Base/COpenSSL", pkgConfig: "openssl", providers: [.apt(["libssl-dev"])]),
        .systemLibrary(name: "CNghttp2", path: "Sources/Base/CNghttp2", providers: [.apt(["libnghttp2-dev"])]),
        .systemLibrary(name: "CYAML", path: "Sources/Shells/CYAML", providers: [.apt(["libyaml-dev"])]),
        .target(name: "CChecksums", path: "Sources/Base/CChecksums"),
        .target(
            name: "CPlatform", dependencies: ["COpenSSL"], path: "Sources/Shells/CPlatform",
            linkerSettings: [.linkedLibrary("resolv"), .linkedLibrary("crypt")]),
        .target(
            name: "CGRPCShim", dependencies: ["CGRPC"], path: "Sources/Shells/CGRPCShim",
            linkerSettings: gRPCArchives),
        .target(name: "CEtcdMessages", dependencies: ["CProtobufC"], path: "Sources/Base/CEtcdMessages"),

        // Base
        base("Primitives"),
        base("Checksums", ["CChecksums", "COpenSSL", "Primitives"]),
        base("Environment", ["Primitives"]),
        base("Metrics", ["Primitives"]),
        base("HTTPMessages", ["Primitives"]),
        base("EtcdMessages", ["CEtcdMessages", "CProtobufC", "Primitives"]),

        // Core: pure, synchronous, deterministic
        core("HTTP2Filter", ["CNghttp2", "Primitives", .product(name: "DequeModule", package: "swift-collections")]),
        core("X509", ["COpenSSL", "Primitives"]),
        core("BoltStore", ["Checksums", "Environment", "Primitives"]),
        core("Store", ["BoltStore", "Environment", "Primitives"]),
        core("WriteAheadLog", ["Checksums", "EtcdMessages", "Environment", "Primitives"]),
        core("Snapshots", ["Checksums", "EtcdMessages", "Environment", "Primitives"]),
        core("Backups", ["Checksums", "Environment", "EtcdMessages", "Primitives", "Store"]),
        core("MVCC", ["Checksums", "Environment", "EtcdMessages", "Primitives", "Store"]),
        core(
            "Watch",
            ["EtcdMessages", "MVCC", "Primitives", .product(name: "DequeModule", package: "swift-collections")]),
        core("Leases", ["EtcdMessages", "Primitives", "Store"]),
        core(
            "Auth",
            [
                .product(name: "DequeModule", package: "swift-collections"), "Environment", "EtcdMessages",
                "Primitives", "Store",
            ]),
        core("Membership", ["Checksums", "EtcdMessages", "Primitives", "Store"]),
        core("PeerProtocol", ["EtcdMessages", "HTTPMessages", "Membership", "Primitives"]),
        core("Apply", ["Auth", "EtcdMessages", "Leases", "MVCC", "Membership", "Primitives", "Store"]),
        core(
            "Raft",
            ["EtcdMessages", "Environment", "Primitives", .product(name: "DequeModule", package: "swift-collections")]),
        core(
            "Node",
            [
                "Apply", "Auth", "Backups", "BoltStore", "Checksums", "Environment", "EtcdMessages", "Leases", "MVCC",
                "Membership", "Metrics", "Primitives", "Raft", "Snapshots", "Store", "Watch", "WriteAheadLog",
                .product(name: "DequeModule", package: "swift-collections"),
                .product(name: "HeapModule", package: "swift-collections"),
            ]),
        core(
            "OfflineTools",
            [
                "Apply", "Backups", "BoltStore", "Checksums", "Environment", "EtcdMessages", "MVCC", "Membership",
                "Node", "Primitives",
                "Snapshots", "Store", "WriteAheadLog",
            ]),
        core(
            "Recovery",
            [
                "Apply", "Auth", "BoltStore", "Environment", "EtcdMessages", "Leases", "MVCC", "Membership", "Node",
                "Primitives", "Snapshots", "Store", "WriteAheadLog",
            ]),
        core(
            "MonitoringAPI",
            [
                "Apply", "EtcdMessages", "HTTPMessages", "Membership", "Metrics", "Node", "Primitives", "Raft",
            ]),
        core(
            "ClientAPI",
            [
                "Apply", "Auth", "Checksums", "EtcdMessages", "MVCC", "Membership", "Node", "Primitives", "Raft",
                "Store", .product(name: "DequeModule", package: "swift-collections"),
                .product(name: "HeapModule", package: "swift-collections"),
            ]),
        core(
            "JSONGateway",
            [
                "ClientAPI", "EtcdMessages", "HTTPMessages", "Primitives",
                .product(name: "DequeModule", package: "swift-collections"),
            ]),
        .target(
            name: "Console", dependencies: ["HTTPMessages", "Primitives"], path: "Sources/Core/Console",
            resources: [
                "index.html", "style.css", "main.js", "api.js", "view.js", "overview.js", "keys.js", "values.js",
            ].map { .embedInCode("Web/" + $0) },
            swiftSettings: settings),
        core(
            "PeerAPI",
            [
                "Apply", "Auth", "EtcdMessages", "HTTPMessages", "Membership", "MonitoringAPI", "Node", "PeerProtocol",
                "Primitives",
            ]),
        core(
            "Replica",
            ["ClientAPI", "EtcdMessages", "HTTPMessages", "MonitoringAPI", "Node", "PeerAPI", "Primitives", "Store"]),

        // Shells: threads, sockets, files, clocks
        shell("Platform", ["COpenSSL", "CPlatform", "Environment", "Primitives"]),
        shell("Certificates", ["COpenSSL", "Environment", "Platform", "Primitives", "X509"]),
        shell(
            "Edge",
            [
                "COpenSSL", "CPlatform", "Certificates", "HTTP2Filter", "HTTPMessages", "Platform", "Primitives",
                "X509",
                .product(name: "DequeModule", package: "swift-collections"),
                .product(name: "HeapModule", package: "swift-collections"),
                .product(name: "NIOCore", package: "swift-nio"),
            ]),
        shell(
            "GRPCCore",
            [
                "CGRPC", "CGRPCShim", "Certificates", "Edge", "HTTP2Filter", "Metrics", "Platform", "Primitives",
                "X509",
                .product(name: "DequeModule", package: "swift-collections"),
                .product(name: "HeapModule", package: "swift-collections"),
            ]),
        shell(
            "HTTP",
            [
                "CGRPCShim", "CNghttp2", "Checksums", "Edge", "HTTP2Filter", "HTTPMessages", "Platform", "Primitives",
                .product(name: "DequeModule", package: "swift-collections"),
                .product(name: "NIOCore", package: "swift-nio"), .product(name: "NIOHTTP1", package: "swift-nio"),
                .product(name: "NIOWebSocket", package: "swift-nio"),
            ]),
        shell("Configuration", ["HTTPMessages", "Membership", "Node", "Platform", "Primitives"]),
        shell(
            "PeerTransport",
            [
                "Checksums", "Edge", "EtcdMessages", "Environment", "HTTP", "HTTPMessages", "Membership", "Metrics",
                "Node", "PeerAPI", "PeerProtocol", "Platform", "Primitives", "Snapshots", "Store",
                .product(name: "NIOCore", package: "swift-nio"), .product(name: "NIOHTTP1", package: "swift-nio"),
            ]),
        shell(
            "Gateway",
            [
                "Platform", .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
            ]),
        shell("EtcdClient", ["Certificates", "Edge", "EtcdMessages", "GRPCCore", "Primitives"]),

        shell(
            "Server",
            [
                "Apply", "Auth", "Backups", "BoltStore", "Certificates", "ClientAPI", "Configuration", "Console",
                "Edge", "Environment", "EtcdClient",
                "EtcdMessages", "GRPCCore", "HTTP", "HTTP2Filter", "HTTPMessages", "JSONGateway", "Leases", "MVCC",
                "Membership",
                "Metrics",
                "MonitoringAPI", "Node", "OfflineTools",
                "PeerAPI", "PeerProtocol", "PeerTransport", "Platform", "Primitives", "Raft", "Replica", "Store",
                "Watch", "WriteAheadLog", .product(name: "DequeModule", package: "swift-collections"),
                .product(name: "Logging", package: "swift-log"),
            ]),

        // Programs
        program("martlet", layer: "Programs", serverProgramDependencies),

        program(
            "martletutl", layer: "Programs",
            [
                "Backups", "Certificates", "Configuration", "Edge", "Environment", "EtcdClient", "EtcdMessages",
                "GRPCCore",
                "HTTPMessages", "Membership", "Node", "OfflineTools", "Platform",
                "Primitives", "Recovery",
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
            ]),

        // Tools
        tool("Linearizability", ["EtcdMessages", "Primitives"]),
        tool("SimulatedPlatform", ["Environment", "Primitives"]),
        tool(
            "Simulation",
            [
                "Apply", "Auth", "BoltStore", "Checksums", "ClientAPI", "Environment",
                "EtcdMessages", "HTTPMessages", "Leases", "Linearizability", "MVCC", "Membership", "MonitoringAPI",
                "Node", "PeerAPI", "PeerProtocol", "Primitives", "Raft", "Replica", "SimulatedPlatform",
                "Snapshots",
                "Store", "Watch", "WriteAheadLog", .product(name: "DequeModule", package: "swift-collections"),
                .product(name: "HeapModule", package: "swift-collections"),
            ]),
        tool(
            "Benchmark",
            ["Certificates", "Edge", "EtcdClient", "EtcdMessages", "Environment", "GRPCCore", "Platform", "Primitives"]),
        program(
            "martlet-bench", layer: "Tools",
            [
                "Benchmark", "Certificates", "Edge", "EtcdMessages", "Environment", "GRPCCore", "Platform",
                "Primitives",
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
            ]),
        program(
            "martlet-sim", layer: "Tools",
            [
                "Linearizability", "Primitives", "Simulation",
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
            ]),

        // Tests, and what several of them use
        .target(
            name: "RawSockets", dependencies: ["Primitives"], path: "Tests/RawSockets", swiftSettings: testSettings),
        .target(name: "AllocationCounting", path: "Tests/AllocationCounting"),
        .target(
            name: "FuzzedConfiguration", dependencies: serverProgramDependencies, path: "Tests/FuzzedConfiguration",
            exclude: ["Program/main.swift"], swiftSettings: settings),
        .target(
            name: "FuzzTargets",
            dependencies: [
                "AllocationCounting", "Apply", "Auth", "Backups", "BoltStore", "Certificates", "Checksums", "ClientAPI",
                "CNghttp2", "Edge", "Environment", "EtcdMessages", "FuzzedConfiguration", "HTTP", "HTTP2Filter",
                "HTTPMessages",
                "JSONGateway", "MVCC", "Membership", "Metrics", "MonitoringAPI", "Node", "OfflineTools", "PeerAPI",
                "PeerProtocol", "Platform", "Primitives", "Raft", "Replica", "Server", "SimulatedPlatform", "Snapshots",
                "Store", "Watch", "WriteAheadLog", "X509", .product(name: "DequeModule", package: "swift-collections"),
                .product(name: "NIOCore", package: "swift-nio"), .product(name: "NIOEmbedded", package: "swift-nio"),
            ], path: "Tests/FuzzTargets", swiftSettings: testSettings + [fuzzing]),
        .target(name: "CFuzzer", path: "Fuzz/CFuzzer"),
        .executableTarget(
            name: "martlet-fuzz", dependencies: ["CFuzzer", "FuzzTargets"], path: "Fuzz/Driver",
            swiftSettings: settings,
            // libFuzzer's own `main` is unused, and refers to a function that does not exist.
            linkerSettings: [
                .unsafeFlags(
                    ["-sanitize=fuzzer", "-use-ld=lld", "-Xlinker", "--gc-sections"], .when(traits: ["Fuzzing"]))
            ]),
        tests(of: "FuzzTargets"),
        tests(of: "Primitives"),
        tests(of: "Checksums", ["CChecksums", "Primitives"]),
        tests(of: "Environment"),
        tests(of: "Metrics", ["Primitives"]),
        tests(of: "EtcdMessages", ["CEtcdMessages", "CProtobufC", "Environment", "Primitives"]),
        tests(of: "BoltStore", ["Checksums", "Environment", "Platform", "Primitives", "SimulatedPlatform"]),
        tests(of: "Store", ["BoltStore", "Environment", "Primitives", "SimulatedPlatform"]),
        tests(
            of: "WriteAheadLog",
            ["Checksums", "EtcdMessages", "Environment", "Platform", "Primitives", "SimulatedPlatform"]),
        tests(
            of: "Snapshots",
            ["Checksums", "EtcdMessages", "Environment", "Platform", "Primitives", "SimulatedPlatform"]),
        tests(
            of: "MVCC",
            [
                "AllocationCounting", "BoltStore", "EtcdMessages", "Environment", "Primitives", "SimulatedPlatform",
                "Store",
            ]),
        tests(
            of: "Watch",
            [
                "BoltStore", "EtcdMessages", "Environment", "MVCC", "Primitives", "SimulatedPlatform", "Simulation",
                "Store",
            ]),
        tests(of: "Backups", ["Environment", "EtcdMessages", "Primitives", "SimulatedPlatform", "Store"]),
        tests(of: "Console", ["HTTPMessages", "Primitives"]),
        tests(of: "Leases", ["EtcdMessages", "Environment", "Primitives", "SimulatedPlatform", "Store"]),
        tests(of: "Auth", ["EtcdMessages", "Environment", "Primitives", "SimulatedPlatform", "Store"]),
        tests(of: "Membership", ["EtcdMessages", "Environment", "Primitives", "SimulatedPlatform", "Store"]),
        tests(
            of: "Apply",
            [
                "Auth", "BoltStore", "EtcdMessages", "Environment", "Leases", "MVCC", "Membership", "Primitives",
                "SimulatedPlatform", "Store", "WriteAheadLog",
            ]),
        tests(of: "Linearizability", ["Environment", "EtcdMessages", "Primitives"]),
        tests(of: "Raft", ["EtcdMessages", "Environment", "Primitives", "Simulation"]),
        tests(
            of: "Node",
            [
                "AllocationCounting", "Apply", "Auth", "Backups", "BoltStore", "EtcdMessages", "Environment", "Leases",
                "MVCC",
                "Membership", "Metrics", "OfflineTools", "Primitives", "Raft", "SimulatedPlatform", "Snapshots",
                "Store", "Watch",
                "WriteAheadLog",
            ]),
        tests(
            of: "Recovery",
            [
                "Apply", "BoltStore", "Environment", "EtcdMessages", "Leases", "MVCC", "Membership", "Node", "Platform",
                "Primitives", "SimulatedPlatform", "Snapshots", "Store", "WriteAheadLog",
            ]),
        tests(of: "Configuration", ["Node"]),
        tests(
            of: "OfflineTools",
            [
                "Apply", "Checksums", "Environment", "EtcdMessages", "MVCC", "Membership", "Node", "Primitives", "Raft",
                "SimulatedPlatform", "Store", "WriteAheadLog",
            ]),
        tests(of: "Platform", ["COpenSSL", "Environment", "Primitives"]),
        tests(of: "HTTP2Filter", ["AllocationCounting", "Primitives"]),
        tests(of: "X509", ["COpenSSL", "Primitives"]),
        tests(of: "Certificates", ["Environment", "Primitives", "SimulatedPlatform", "X509"]),
        tests(
            of: "Edge",
            [
                "COpenSSL", "CPlatform", "Certificates", "Environment", "HTTP2Filter", "HTTPMessages", "Platform",
                "Primitives", "RawSockets", "X509", .product(name: "NIOCore", package: "swift-nio"),
            ]),
        tests(of: "SimulatedPlatform", ["Environment", "Primitives"]),
        tests(
            of: "Simulation",
            ["Environment", "EtcdMessages", "Linearizability", "Primitives", "Raft", "SimulatedPlatform"]),
        tests(of: "GRPCCore", ["Edge", "HTTP2Filter", "Metrics", "Primitives"]),
        tests(
            of: "ClientAPI",
            [
                "Apply", "Auth", "BoltStore", "Checksums", "Edge", "Environment", "EtcdMessages", "GRPCCore", "Leases",
                "MVCC", "MonitoringAPI", "Node", "Primitives", "Raft", "Replica", "SimulatedPlatform", "Store", "Watch",
                "WriteAheadLog",
            ]),
        tests(
            of: "Replica",
            [
                "ClientAPI", "Environment", "EtcdMessages", "HTTPMessages", "MonitoringAPI", "Node", "PeerAPI",
                "Primitives", "SimulatedPlatform", "Store", "WriteAheadLog",
            ]),
        tests(
            of: "Server",
            [
                "ClientAPI", "Edge", "Environment", "EtcdClient", "EtcdMessages", "GRPCCore", "Membership", "Node",
                "Platform", "Primitives", "Raft", "Replica", "SimulatedPlatform", "WriteAheadLog",
                .product(name: "Logging", package: "swift-log"),
            ]),
        tests(
            of: "martlet",
            [
                "ClientAPI", "Edge", "Environment", "GRPCCore", "Gateway", "HTTP", "HTTP2Filter", "Node", "Platform",
                "Primitives", "Server", .product(name: "Logging", package: "swift-log"),
            ]),
        tests(
            of: "martlet-sim",
            ["Primitives", "Simulation", .product(name: "ArgumentParser", package: "swift-argument-parser")]),
        tests(of: "HTTPMessages", ["Primitives"]),
        tests(of: "JSONGateway", ["AllocationCounting", "EtcdMessages", "HTTPMessages", "Primitives"]),
        tests(of: "MonitoringAPI", ["EtcdMessages", "HTTPMessages", "Metrics", "Node", "Primitives"]),
        tests(
            of: "HTTP",
            [
                "CGRPCShim", "Edge", "HTTPMessages", "Primitives", "RawSockets",
                .product(name: "NIOCore", package: "swift-nio"), .product(name: "NIOEmbedded", package: "swift-nio"),
            ]),
        tests(of: "PeerProtocol", ["EtcdMessages", "Environment", "HTTPMessages", "Membership", "Primitives"]),
        tests(of: "PeerAPI", ["EtcdMessages", "HTTPMessages", "Membership", "Node", "PeerProtocol", "Primitives"]),
        tests(
            of: "PeerTransport",
            [
                "AllocationCounting", "BoltStore", "Checksums", "Edge", "Environment", "EtcdMessages", "HTTP",
                "HTTPMessages", "Membership", "Metrics", "Node", "PeerAPI", "PeerProtocol", "Platform", "Primitives",
                "RawSockets", "SimulatedPlatform", "Store", .product(name: "NIOCore", package: "swift-nio"),
            ]),
        tests(of: "Gateway", ["RawSockets"]),
        tests(of: "EtcdClient", ["Edge", "EtcdMessages", "GRPCCore", "Primitives"]),
        tests(of: "Benchmark", ["EtcdMessages", "Environment", "Primitives"]),
    ]
)
