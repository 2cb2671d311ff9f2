# Common tasks. Each target runs a script or a command that can also be run by hand.
SWIFT ?= swift
RELEASE = .build/release/martlet
# The compiler needs a tenth less CPU time with the server's allocator.
COMPILE = LD_PRELOAD=libjemalloc.so.2 $(SWIFT) build
# Swift's libraries are linked statically, so that programs run on machines without Swift. All products use the same options, so that they share builds.
BUILD = $(COMPILE) -c release --static-swift-stdlib --product
# The simulator has a separate build, because its core contains known bugs and coverage marks, which released programs must not contain.
SIMULATOR = .build/simulation/release/martlet-sim
HOURS ?= 1
# The first seed of `make sim`, which is different in each run.
FIRST ?= $(shell date +%s)0000
KINDS ?= cluster,member,raft,overload,forwarding,points

.PHONY: run quick nightly coverage release deb test unit unit-build unit-then-compatibility simulator simulation canaries compatibility docs-test check fix fuzz sanitizers sim soak soak-cluster soak-faults bench fresh oracles clean dependencies test-dependencies

run: dependencies ## start one member on 127.0.0.1:2379 with its data in ./default.etcd
	$(BUILD) martlet
	$(RELEASE)

release: dependencies
	$(BUILD) martlet
	$(BUILD) martletutl

# An optimized build uses little more than one core, so the builds, checks and downloads run together.
# The unit tests use little more than one core, and the compatibility tests often wait for timeouts. The simulations use the CPU time that they leave.
test: test-dependencies
	$(SWIFT) package resolve
	$(MAKE) --jobs check oracles simulator release unit-build
	$(MAKE) --jobs unit-then-compatibility simulation SIMULATION=--idle
	@echo "all tests passed; $$(cat .build/skipped.txt)"

unit-then-compatibility: release simulator oracles
	$(MAKE) unit
	Scripts/test-compatibility

quick: dependencies ## run the checks, the unit tests of the core and 20 seeds; installs nothing that `make run` does not need
	Scripts/quick

nightly: ## run the fuzzers, the sanitizers, the soak tests, the canaries and new seeds, one after another; continues after a failure
	$(MAKE) --jobs=1 --keep-going fuzz sanitizers soak soak-cluster soak-faults canaries sim

coverage: dependencies ## report the lines of the core that no seed and no unit test executes
	Scripts/coverage

check: test-dependencies
	Scripts/check

unit-build: test-dependencies ## UNIT_BUILD contains further options for the build
	$(COMPILE) --build-tests --quiet $(UNIT_BUILD)

unit: unit-build ## a test that hangs fails after 20 minutes
	SWIFT_BACKTRACE=threads=crashed,registers=none,images=none timeout --verbose 20m $(SWIFT) test --skip-build --quiet

simulator: dependencies ## build the simulator, which also checks the recorded histories of the cluster tests
	$(COMPILE) --traits Simulation -c release --static-swift-stdlib --scratch-path .build/simulation --product martlet-sim

simulation: simulator release test-dependencies ## run the simulations of `make test`; SIMULATION contains arguments for the script
	Scripts/test-simulation $(SIMULATION)

canaries: simulator release ## check that each planted bug is found, and that its seed passes without it
	Scripts/check-canaries

compatibility: release simulator oracles
	Scripts/test-compatibility

docs-test: release oracles ## run the commands in the documentation; a part of `make test`
	Scripts/test-compatibility test_documentation.py test_migration.py

deb: release ## build a Debian package in .build/package
	@Scripts/install-dependencies package
	Scripts/build-package

bench: dependencies oracles ## compare the performance of Martlet and a real etcd; BENCH contains arguments for Scripts/bench
	$(BUILD) martlet
	$(BUILD) martlet-bench
	Scripts/bench $(BENCH)

sim: simulator ## simulate new seeds for HOURS hours (1); KINDS and FIRST select other runs (docs/simulation.md)
	$(SIMULATOR) --kind $(KINDS) --first $(FIRST) --hours $(HOURS)

SECONDS_OF_SOAK ?= 600
SOAK ?= --seconds $(SECONDS_OF_SOAK)
soak: release simulator oracles ## run a load like that of Kubernetes for ten minutes; SOAK="clusters 10" tests clusters instead
	Scripts/soak $(SOAK)

soak-cluster: release simulator oracles
	Scripts/soak --members 3 --seconds $(SECONDS_OF_SOAK)

soak-faults: release simulator oracles
	Scripts/soak clusters

sanitizers: oracles ## run the tests of the network edge under ThreadSanitizer and AddressSanitizer
	Scripts/test-sanitizers thread
	Scripts/test-sanitizers address

fresh: oracles ## test `make run` in a minimal Debian installation with Swift, for half an hour
	Scripts/fresh-machine

fix: test-dependencies
	Scripts/generate-messages
	$(SWIFT) format format -i -r --configuration .swift-format Sources Tests Fuzz Package.swift

fuzz: test-dependencies
	Fuzz/run

oracles: test-dependencies
	Scripts/fetch-oracles

clean:
	$(SWIFT) package clean

dependencies:
	@Scripts/install-dependencies build

test-dependencies:
	@Scripts/install-dependencies build test
