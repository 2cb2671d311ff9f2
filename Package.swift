// swift-tools-version:6.2
import PackageDescription

// The layers, from the lowest to the highest (docs/architecture.md). Each row names a module and the modules that it
// uses. It may also import their dependencies. Scripts/check rejects a row that uses a later one.
func modules() -> [Target] {
    [
        // Messages, interfaces and utilities
        base("Primitives", uses: "CChecksums COpenSSL DequeModule"),
        base("Environment", uses: "Primitives"),
        base("HTTPMessages", uses: "Primitives"),
        base("EtcdMessages", uses: "Primitives CEtcdMessages"),

        // Everything that decides about data or access: pure, synchronous and deterministic
        core("HTTP2Filter", uses: "Primitives CNghttp2 DequeModule"),
        core("X509", uses: "Primitives"),
        core("DNS", uses: "Primitives"),
        core("Store", uses: "Environment"),
        core("RaftStorage", uses: "Environment EtcdMessages"),
        core("Raft", uses: "Environment EtcdMessages DequeModule"),
        core("MVCC", uses: "Store EtcdMessages"),
        core("Auth", uses: "Store EtcdMessages DequeModule"),
        core("Watch", uses: "MVCC DequeModule"),
        core("Apply", uses: "MVCC Auth"),
        core("Node", uses: "Raft RaftStorage Apply Watch HeapModule"),
        core("OfflineTools", uses: "Node"),
        core("ClientAPI", uses: "Node HTTPMessages"),
        core("Replica", uses: "ClientAPI"),
        core("Configuration", uses: "Replica"),

        // Threads, sockets, files and clocks
        shell("Platform", uses: "Environment DNS CPlatform"),
        shell("Edge", uses: "Platform X509 HTTP2Filter HTTPMessages HeapModule NIOCore"),
        shell("GRPCCore", uses: "Edge EtcdMessages CGRPCShim"),
        shell("HTTP", uses: "Edge CGRPCShim NIOHTTP1 NIOWebSocket"),
        shell("PeerTransport", uses: "HTTP Replica"),
        shell("Server", uses: "GRPCCore PeerTransport Configuration OfflineTools Logging", embeds: consoleFiles),

        // Flags, log output, signals and exit codes
        withJemalloc(withOrderedFunctions(program("martlet", uses: serverProgramDependencies))),
        program("martletutl", uses: "OfflineTools GRPCCore Configuration ArgumentParser"),

        // The simulator and the benchmark, which are not part of the server
        tool("SimulatedPlatform", uses: "Environment", adding: [optimized]),
        tool("Simulation", uses: "Configuration SimulatedPlatform"),
        program("martlet-sim", layer: "Tools", uses: "Simulation ArgumentParser"),
        program("martlet-bench", layer: "Tools", uses: "GRPCCore ArgumentParser"),
    ]
}

// The tests of each module, in Tests/<module>Tests, and the other modules that they use.
func tests() -> [Target] {
    [
        tests(of: "Primitives", use: "Environment"),
        tests(of: "Environment"),
        tests(of: "HTTPMessages"),
        tests(of: "EtcdMessages", use: "Environment GoldenData"),
        tests(of: "HTTP2Filter", use: "Environment AllocationCounting"),
        tests(of: "X509"),
        tests(of: "DNS"),
        tests(of: "Store", use: "SimulatedPlatform Platform GoldenData"),
        tests(of: "RaftStorage", use: "SimulatedPlatform GoldenData"),
        tests(of: "Raft", use: "Simulation"),
        tests(of: "MVCC", use: "SimulatedPlatform AllocationCounting"),
        tests(of: "Auth", use: "SimulatedPlatform"),
        tests(of: "Watch", use: "Simulation"),
        tests(of: "Apply", use: "SimulatedPlatform RaftStorage GoldenData"),
        tests(of: "Node", use: "SimulatedPlatform AllocationCounting OfflineTools GoldenData"),
        tests(of: "OfflineTools", use: "SimulatedPlatform"),
        tests(of: "ClientAPI", use: "SimulatedPlatform AllocationCounting Replica GRPCCore"),
        tests(of: "Replica", use: "SimulatedPlatform"),
        tests(of: "Configuration", use: "Platform"),
        tests(of: "Platform"),
        tests(of: "Edge", use: "SimulatedPlatform RawSockets"),
        tests(of: "GRPCCore"),
        tests(of: "HTTP", use: "Environment RawSockets NIOEmbedded"),
        tests(of: "PeerTransport", use: "SimulatedPlatform AllocationCounting RawSockets"),
        tests(of: "Server", use: "SimulatedPlatform"),
        tests(of: "martlet", use: "RawSockets"),
        tests(of: "SimulatedPlatform", use: "AllocationCounting"),
        tests(of: "Simulation"),
        tests(of: "martlet-sim"),
        tests(of: "martlet-bench"),
        tests(of: "FuzzTargets"),
    ]
}

// The C libraries, and the little C code of our own.
func cLibraries() -> [Target] {
    [
        system("CGRPC", layer: "Shells", package: "libgrpc-dev"),
        system("CProtobufC", layer: "Base", package: "libprotobuf-c-dev", pkgConfig: "libprotobuf-c"),
        system("COpenSSL", layer: "Base", package: "libssl-dev", pkgConfig: "openssl"),
        system("CNghttp2", layer: "Base", package: "libnghttp2-dev"),
        system("CYAML", layer: "Shells", package: "libyaml-dev"),
        .target(name: "CChecksums", path: "Sources/Base/CChecksums"),
        .target(name: "CEtcdMessages", dependencies: ["CProtobufC"], path: "Sources/Base/CEtcdMessages"),
        .target(
            name: "CPlatform", dependencies: ["COpenSSL"], path: "Sources/Shells/CPlatform",
            linkerSettings: [.linkedLibrary("crypt")]),
        .target(name: "CGRPCShim", dependencies: ["CGRPC"], path: "Sources/Shells/CGRPCShim", linkerSettings: gRPC),
    ]
}

// The fuzzers, and the utilities of several tests.
func testSupport() -> [Target] {
    [
        .target(name: "AllocationCounting", path: "Tests/AllocationCounting"),
        .target(
            name: "RawSockets", dependencies: ["Primitives"], path: "Tests/RawSockets",
            swiftSettings: testSettings + [optimized]),
        .target(
            name: "GoldenData", dependencies: ["Primitives"], path: "Tests/GoldenData",
            swiftSettings: testSettings + [optimized]),
        .target(
            name: "FuzzedConfiguration", dependencies: dependencies(serverProgramDependencies),
            path: "Tests/FuzzedConfiguration", exclude: ["Program/main.swift", "Program/function-order.txt"],
            swiftSettings: settings),
        .target(
            name: "FuzzTargets",
            dependencies: dependencies("FuzzedConfiguration SimulatedPlatform AllocationCounting NIOEmbedded"),
            path: "Tests/FuzzTargets", swiftSettings: testSettings + [fuzzing]),
        .target(name: "CFuzzer", path: "Fuzz/CFuzzer"),
        .executableTarget(
            name: "martlet-fuzz", dependencies: ["CFuzzer", "FuzzTargets"], path: "Fuzz/Driver",
            swiftSettings: settings,
            // libFuzzer's own `main` is unused, and refers to a function that does not exist.
            linkerSettings: [
                .unsafeFlags(
                    ["-sanitize=fuzzer", "-use-ld=lld", "-Xlinker", "--gc-sections"], .when(traits: ["Fuzzing"]))
            ]),
    ]
}

/// The dependencies of `martlet`, whose sources the fuzzer of configuration files also compiles.
let serverProgramDependencies = "Server CYAML NIOPosix"

let consoleFiles = ["index.html", "style.css", "main.js", "api.js", "view.js", "overview.js", "keys.js", "values.js"]
    .map { Resource.embedInCode("Console/Web/" + $0) }

/// The package of each module that is not our own.
let packagesOfModules = [
    "ArgumentParser": "swift-argument-parser", "DequeModule": "swift-collections", "HeapModule": "swift-collections",
    "Logging": "swift-log", "NIOCore": "swift-nio", "NIOEmbedded": "swift-nio", "NIOHTTP1": "swift-nio",
    "NIOPosix": "swift-nio", "NIOWebSocket": "swift-nio",
]

/// Coverage for libFuzzer. `Fuzz/run` optimizes only this package, so that a build takes minutes less than a release
/// build.
let fuzzing = SwiftSetting.unsafeFlags(["-O", "-gline-tables-only", "-sanitize=fuzzer"], .when(traits: ["Fuzzing"]))

/// For utilities in which the unit tests would spend a fifth of their time. The tested code keeps all checks of a debug
/// build.
let optimized = SwiftSetting.unsafeFlags(["-O"], .when(configuration: .debug))

let testSettings: [SwiftSetting] = [
    .swiftLanguageMode(.v6),
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("InternalImportsByDefault"),
    .enableUpcomingFeature("MemberImportVisibility"),
    .treatAllWarnings(as: .error),
]

let settings: [SwiftSetting] =
    testSettings + [
        .strictMemorySafety(),
        // Checks of exclusive access take 4 to 6 % of a call's CPU time. The simulator and the tests keep them.
        .unsafeFlags(
            ["-cross-module-optimization", "-enforce-exclusivity=unchecked"], .when(configuration: .release)),
        // Lets the linker reorder functions (`withOrderedFunctions`).
        .unsafeFlags(["-Xfrontend", "-function-sections"], .when(configuration: .release)),
        // Each process of the simulator runs our code on one thread, and needs no atomic reference counts.
        .unsafeFlags(
            ["-enforce-exclusivity=checked", "-Xfrontend", "-assume-single-threaded"], .when(traits: ["Simulation"])),
        fuzzing,
    ]

/// The archives of the gRPC core and of the libraries that only it uses. A shared core needs 10 to 20 % more CPU time
/// per call.
let gRPC: [LinkerSetting] = {
    let abseil = """
        bad_optional_access bad_variant_access base city civil_time cord cord_internal cordz_functions cordz_handle
        cordz_info debugging_internal demangle_internal exponential_biased graphcycles_internal hash hashtablez_sampler
        int128 low_level_hash malloc_internal random_internal_platform random_internal_pool_urbg random_internal_randen
        random_internal_randen_hwaes random_internal_randen_hwaes_impl random_internal_randen_slow
        random_internal_seed_material random_seed_gen_exception random_seed_sequences raw_hash_set raw_logging_internal
        spinlock_wait stacktrace status statusor str_format_internal strerror strings strings_internal symbolize
        synchronization throw_delegate time time_zone
        """
    let names = words("grpc gpr address_sorting upb re2 cares") + words(abseil).map { "absl_" + $0 }
    let arguments = ["--start-group"] + names.map { "-l:lib\($0).a" } + ["--end-group", "-lssl", "-lcrypto", "-lz"]
    return [.unsafeFlags(arguments.flatMap { ["-Xlinker", $0] })]
}()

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
        .default(enabledTraits: ["Jemalloc"]),
        .trait(name: "Jemalloc", description: "The allocator of the server's release build; a sanitizer has its own."),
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
    targets: withIndirectDependencies(cLibraries() + modules() + testSupport() + tests())
)

/// Adds the dependencies of each target's dependencies. An incremental build would not compile a target again after a
/// change of a module that it imports without naming it.
func withIndirectDependencies(_ targets: [Target]) -> [Target] {
    var known: [String: Target] = [:]
    for target in targets {
        var seen = Set<String>()
        target.dependencies = target.dependencies
            .flatMap { [$0] + (known[name(of: $0)]?.dependencies ?? []) }
            .filter { seen.insert(name(of: $0)).inserted }
        known[target.name] = target
    }
    return targets
}

func name(of dependency: Target.Dependency) -> String {
    switch dependency {
    case .targetItem(let name, _), .productItem(let name, _, _, _), .byNameItem(let name, _): name
    @unknown default: ""
    }
}

func words(_ text: String) -> [String] { text.split(whereSeparator: \.isWhitespace).map(String.init) }

func dependencies(_ names: String) -> [Target.Dependency] {
    words(names).map { name in
        packagesOfModules[name].map { .product(name: name, package: $0) } ?? .target(name: name)
    }
}

/// Returns a module in a layer, which is a folder under `Sources`.
func module(_ name: String, layer: String, uses names: String, embeds: [Resource]? = nil) -> Target {
    .target(
        name: name, dependencies: dependencies(names), path: "Sources/\(layer)/\(name)", resources: embeds,
        swiftSettings: settings)
}

func base(_ name: String, uses names: String) -> Target { module(name, layer: "Base", uses: names) }
func core(_ name: String, uses names: String) -> Target { module(name, layer: "Core", uses: names) }

func tool(_ name: String, uses names: String, adding more: [SwiftSetting] = []) -> Target {
    let target = module(name, layer: "Tools", uses: names)
    target.swiftSettings = settings + more
    return target
}

func shell(_ name: String, uses names: String, embeds: [Resource]? = nil) -> Target {
    module(name, layer: "Shells", uses: names, embeds: embeds)
}

func program(_ name: String, layer: String = "Programs", uses names: String) -> Target {
    .executableTarget(
        name: name, dependencies: dependencies(names), path: "Sources/\(layer)/\(name)", swiftSettings: settings)
}

/// Places the functions of frequent requests next to each other, which saves a tenth of a single call's CPU time.
/// `Scripts/order-functions` generates their list.
func withOrderedFunctions(_ program: Target) -> Target {
    let list = "\(Context.packageDirectory)/Sources/Programs/\(program.name)/function-order.txt"
    let flags = ["-use-ld=lld", "-Xlinker", "--symbol-ordering-file=\(list)", "-Xlinker", "--no-warn-symbol-ordering"]
    program.exclude = ["function-order.txt"]
    program.linkerSettings = [.unsafeFlags(flags, .when(configuration: .release))]
    return program
}

/// Replaces the C library's allocator, whose heap a client can fragment without a bound (docs/internals/grpc.md).
/// It is a shared library, because Swift hides the symbols of archives from OpenSSL and the C library.
func withJemalloc(_ program: Target) -> Target {
    let setting = LinkerSetting.linkedLibrary("jemalloc", .when(configuration: .release, traits: ["Jemalloc"]))
    program.linkerSettings = (program.linkerSettings ?? []) + [setting]
    return program
}

func tests(of name: String, use names: String = "") -> Target {
    .testTarget(name: "\(name)Tests", dependencies: dependencies("\(name) \(names)"), swiftSettings: testSettings)
}

func system(_ name: String, layer: String, package: String, pkgConfig: String? = nil) -> Target {
    .systemLibrary(name: name, path: "Sources/\(layer)/\(name)", pkgConfig: pkgConfig, providers: [.apt([package])])
}
