# Keelstate. `make help` lists the targets. On Debian each target first installs
# what the machine lacks (build/deps.sh) and says so.

SHELL := /bin/sh
.DEFAULT_GOAL := help

GO ?= go
# Which RocksDB `make build` and `make bench` link: debian (the distribution's
# shared library, with assertions), release (the static library that
# `make rocksdb-release` made), or auto (release when it is there).
# Tests always use Debian's.
ROCKSDB ?= auto
# Parallel jobs of `make rocksdb-release`.
JOBS ?= 2
# Time for each fuzz target of `make fuzz`.
FUZZTIME ?= 10s
# Arguments of `make stress`.
PKG ?= ./...
RUN ?= .
COUNT ?= 20
# Arguments of `make jepsen` (and, if given, of `make soak`): how long episodes are
# begun, and the seed; one is drawn if it is empty.
DURATION ?= 5m
SEEDS ?= 1-20
KIND ?= mixed
HOURS ?= 1
SEED ?=
# Extra arguments of the scripts behind demo, up, down, status and bench, and of
# `keelstate-jepsen run` behind jepsen and soak.
ARGS ?=
# The release of Flink that the Flink targets run: 1.20, 2.1, 2.2 or 2.3. Only the command line sets
# it, because the environment may have a FLINK of its own.
FLINK := 2.2
export FLINK_RELEASE := $(FLINK)
$(if $(filter 1.20 2.1 2.2 2.3,$(FLINK)),,$(error FLINK must be 1.20, 2.1, 2.2 or 2.3, not $(FLINK)))
# These build or restore jobs that are written for a later release.
needs_later_flink := $(filter test test-slow test-long compat bench-flink kafka-test kafka-demo \
  $(if $(filter 1.20,$(FLINK)),flink-conformance),$(if $(filter 1.20 2.1,$(FLINK)),$(MAKECMDGOALS)))
$(if $(needs_later_flink),$(error make $(needs_later_flink) needs FLINK=2.2 or 2.3; make java tests $(FLINK)))
# As in flink/pom.xml.
flink_target := target$(if $(filter-out 2.2,$(FLINK)),/flink-$(FLINK))
# What `make flink-conformance` runs: all, a part such as 2/4, or suites such as sql.JoinITCase.
SUITES ?= all

PROTOC_GEN_GO := google.golang.org/protobuf/cmd/protoc-gen-go@v1.36.12
PROTOC_GEN_GO_GRPC := google.golang.org/grpc/cmd/protoc-gen-go-grpc@v1.6.2

# grocksdb needs a shim for the headers of RocksDB 9. This is evaluated for each
# recipe, because the target deps may only just have installed them.
rocksdb_shim = $(if $(shell grep -s 'define ROCKSDB_MAJOR 9' /usr/include/rocksdb/version.h), -I$(CURDIR)/build/rocksdb9)
debug_info := -g
export CGO_CFLAGS ?= -O2 $(debug_info)$(rocksdb_shim)

# Checkouts that link to one .deps get the same flags, and so share Go's build cache.
release_dir := $(or $(realpath .deps),$(CURDIR)/.deps)/rocksdb-release
# The directory holds only librocksdb.a, so that -lrocksdb (in grocksdb and in
# engine/rocks) links it statically. NDEBUG as in the library itself: the
# headers must agree with it.
release_env := CGO_ENABLED=1 \
  CGO_CFLAGS="-O2 -g -I$(release_dir)/include" \
  CGO_CXXFLAGS="-O2 -g -DNDEBUG -I$(release_dir)/include" \
  CGO_LDFLAGS="-O2 -g -L$(release_dir)/lib"
release_made := $(wildcard $(release_dir)/stamp)
ifeq ($(ROCKSDB),auto)
  rocksdb := $(if $(release_made),release,debian)
else
  rocksdb := $(ROCKSDB)
endif
ifeq ($(rocksdb),release)
  ifeq ($(release_made),)
    $(if $(filter build bench node,$(MAKECMDGOALS)),$(error ROCKSDB=release needs `make rocksdb-release` first))
  endif
  rocksdb_env := $(release_env)
else ifeq ($(rocksdb),debian)
  rocksdb_env := CGO_ENABLED=1
else
  $(error ROCKSDB must be auto, debian or release, not $(ROCKSDB))
endif

# Go compiles the C++ of engine/rocks again for its tests, for failpoints and for the race
# detector; ccache does the work once. Less garbage collection saves CPU time in the
# compiler, the linters and the tests.
test_env := PATH="/usr/lib/ccache:$$PATH" CCACHE_DIR="$(CURDIR)/.deps/ccache" CCACHE_SLOPPINESS=random_seed CCACHE_NOHASHDIR=1 GOGC=400
runtests := $(test_env) $(GO) run ./tests/ci/runtests

# What `keelstate-jepsen run` tells the report of the tree that it tests.
jepsen_run = bin/keelstate-jepsen run $(if $(SEED),--seed $(SEED)) --revision "$$(git describe --always --dirty --abbrev=12)"

.PHONY: help deps tools build node keelctl flights harness jepsen soak rocksdb-release check test test-slow test-long unit race stress chaos mutants \
  meta crash rescale mixed compat compat-short fuzz bench bench-engine bench-peers demo up down status lint golangci proto proto-check fmt vet clean

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / {printf "  %-16s %s\n", $$1, $$2}' $(firstword $(MAKEFILE_LIST))
	@echo "Variables: ROCKSDB=auto|debian|release JOBS= FUZZTIME= PKG= RUN= COUNT= ARGS= FLINK=1.20|2.1|2.2|2.3"

deps: ## install what the build needs and the machine lacks
	@build/deps.sh

.PHONY: test-tools host-tools s3-server downloads
tools: test-tools ## install all test tools, once
	@GO="$(GO)" build/golangci.sh
	@build/deps.sh chromium-driver
	@build/prometheus.sh

# What `make test` needs. The S3 server compiles while the rest waits for the network.
test-tools: deps
	@$(MAKE) --no-print-directory -j2 s3-server downloads
s3-server:
	@GO="$(GO)" GOGC=400 build/tools.sh
downloads: host-tools
	@build/deps.sh rocksdb-tools ccache
	@build/python.sh
	@$(GO) mod download

# What the chaos harness makes hosts and faults with; it can only as root.
unit race stress crash chaos jepsen soak mutants: host-tools
host-tools: deps
	@[ "$$(id -u)" -ne 0 ] || build/deps.sh iproute2 nftables e2fsprogs

build: node keelctl harness flights ## build bin/keelstate-node, keelctl, keelstate-jepsen and the examples

# -trimpath and CGO_ENABLED=0 each compile most packages a second time, so the tests and
# the demo and `make up` build without them.
TRIMPATH ?= -trimpath
CLIENT_CGO ?= 0
check test test-long demo flink-demo up: export TRIMPATH :=
check test test-long demo flink-demo up: export PGO :=
check test test-long demo flink-demo up: export CLIENT_CGO := 1
test test-long: export ROCKSDB := debian

# Debug information costs the compilers time, and go test's linker drops it. Stack traces do not need it.
without_dwarf := check test test-slow test-long unit race meta crash compat compat-short chaos lint java \
  flink-test kafka-test demo flink-demo up
$(without_dwarf): export GOFLAGS := -gcflags=all=-dwarf=false $(shell $(GO) env GOFLAGS 2>/dev/null)
$(without_dwarf): export CGO_CXXFLAGS ?= -O2
$(without_dwarf): debug_info :=

# Profile-guided optimization compiles every package once more, so only release builds have it.
PGO ?= $(if $(filter release,$(rocksdb)),-pgo=build/node.pgo)

# Every binary is rebuilt by Go, which knows best what is up to date.
node: deps
	@if [ -d cmd/node ]; then \
	  echo "building bin/keelstate-node (RocksDB: $(rocksdb))"; \
	  $(rocksdb_env) $(GO) build $(TRIMPATH) $(PGO) -o bin/keelstate-node ./cmd/node; fi
keelctl: deps
	@if [ -d cmd/keelctl ]; then \
	  echo "building bin/keelctl"; CGO_ENABLED=$(CLIENT_CGO) $(GO) build $(TRIMPATH) -o bin/keelctl ./cmd/keelctl; fi
flights: deps
	@if [ -d examples/flights ]; then \
	  echo "building bin/flights"; CGO_ENABLED=$(CLIENT_CGO) $(GO) build $(TRIMPATH) -o bin/flights ./examples/flights; fi
harness: deps
	@if [ -d cmd/keelstate-jepsen ]; then \
	  echo "building bin/keelstate-jepsen"; CGO_ENABLED=$(CLIENT_CGO) $(GO) build $(TRIMPATH) -o bin/keelstate-jepsen ./cmd/keelstate-jepsen; fi

rocksdb-release: deps ## build and cache RocksDB without assertions in .deps (10 to 20 minutes)
	@JOBS=$(JOBS) build/rocksdb-release.sh

.PHONY: dist install test-packages
dist: rocksdb-release flink-jars ## write a .tar.gz and a .deb to dist/: VERSION= (docs/install.md)
	@build/deps.sh dpkg-dev
	@GO="$(GO)" build/packagetools.sh nfpm
	@GO="$(GO)" $(release_env) build/package.sh dist

install: rocksdb-release ## install the release build: PREFIX=/usr/local DESTDIR=
	@GO="$(GO)" $(release_env) build/package.sh install

test-packages: deps ## test the packages, make install and the Helm chart outside the checkout
	@$(runtests) -stages packages

.PHONY: test-containers test-vm
live_test = $(GO) test ./tests/packaging -tags packages,live -count=1 -v -timeout 2h

test-containers: deps ## build the image and run the compose file, as root: COLD=1
	@build/deps.sh podman runc netavark aardvark-dns catatonit iptables iproute2 procps curl
	@GO="$(GO)" build/packagetools.sh docker-compose
	@$(live_test) -exec "'$(CURDIR)/build/podman-sandbox.sh'" -run '^TestKillContainers$$' $(if $(COLD),-cold)

test-vm: deps ## run the .deb under systemd in QEMU, as root: DEB= OLD_DEB=
	@build/deps.sh qemu-system-x86 e2fsprogs
	@$(live_test) -run '^TestKillUnderSystemd$$' -deb="$(abspath $(DEB))" -old-deb="$(abspath $(OLD_DEB))"

check: build ## build, lint and the fast unit tests, for everyday work
	@$(runtests) -stages checks,fast

test: test-tools ## test every feature and end with "N passed, N failed, N skipped"
	@$(runtests)

test-slow: tools ## the rest of CI: race detector, linters, browser, Prometheus, chaos
	@$(runtests) -slow

test-long: tools ## both, with the race detector everywhere, repetitions and fuzzing
	@$(runtests) -long

unit: deps ## unit tests only
	@$(runtests) -stages unit

race: deps ## the concurrent packages under the race detector
	@$(runtests) -stages race

stress: deps ## repeat tests under the race detector: PKG= RUN= COUNT=
	$(GO) test -race -failfast -count=$(COUNT) -run '$(RUN)' $(PKG)

meta: deps ## random operations against a model
	@$(runtests) -stages meta

crash: deps ## tests that crash or kill what they test
	@build/deps.sh chromium-driver
	@$(runtests) -stages crash

# Settings of the chaos harness that need no root. Each run leaves its folder, jepsen-SEED.
rootless_run = $(jepsen_run) --net loopback --disk plain --rate 30 --keys 16 --batch 6 --clients 2 --workers 3 \
  --workloads register,counter,list,map,bank,session,broadcast,branch,ttl,features,stream,partitions,quota,garbage
duration_or = $(if $(filter file,$(origin DURATION)),$(1),$(DURATION))

.PHONY: sst-dump chaos-tools
chaos-tools: test-tools flink-tools flink-jar ## install and build what keelstate-jepsen run --everything needs
jepsen soak: $(if $(findstring everything,$(ARGS))$(findstring flink,$(ARGS)),chaos-tools)
# Without root this may fail. The harness then names the check that it leaves out.
sst-dump:
	-@build/deps.sh rocksdb-tools

rescale: node keelctl harness sst-dump ## up to five real nodes that rescale beside kills, for 10 minutes
	@$(rootless_run) --nodes 5 --faults rescale,kill --checkpoints --episode 3m \
	  --duration $(call duration_or,10m) $(ARGS)

mixed: node keelctl harness sst-dump ## all features under rescaling, kills and rollbacks, 15 minutes on each engine
	@for engine in mem rocks; do \
	  $(rootless_run) --engine $$engine --faults rescale,zone,kill,rollback --episode 2m \
	    --duration $(call duration_or,15m) $(if $(SEED),--out jepsen-$(SEED)-$$engine) $(ARGS) || exit; done

compat test-long: flink-tools flink-jar
compat: deps ## compatibility with earlier versions, including rolling upgrades under load
	@$(runtests) -stages compat -long

compat-short: deps ## the part of it that CI runs; needs no git history
	@$(runtests) -stages compat

chaos: deps ## simulated clusters, and real ones under faults, for some minutes
	@$(runtests) -stages chaos

fuzz: deps ## run each fuzz target for FUZZTIME
	@$(runtests) -stages fuzz -fuzztime $(FUZZTIME)

jepsen: node keelctl harness ## real nodes under faults, judged: DURATION= SEED= ARGS= (docs/jepsen.md)
	@$(jepsen_run) --duration $(DURATION) $(ARGS)

sim: deps ## the cluster in simulated time, an hour for each seed: SEEDS=1-20 KIND=storms|days|mixed|weeks|rollbacks|rescales HOURS=1
	$(GO) test ./tests/sim/steps -run 'TestSteps|TestCheckpoints$$' -count=1 -timeout 0 -v -steps.seeds 50 -steps.checkpoint-seeds 500
	$(GO) test ./tests/sim -run TestSimulation -count=1 -timeout 0 -v -sim.kind $(KIND) -sim.seeds $(SEEDS) -sim.hours $(HOURS)

soak: node keelctl harness ## the same for 150 minutes (or DURATION=), in long episodes
	@$(jepsen_run) --duration $(call duration_or,150m) --episode 3m $(ARGS)

# The last episode may begin at minute 90. GOMAXPROCS sets the number of compaction threads. With the
# harness's own pace of snapshots and checkpoints, two cores do little else.
.PHONY: endurance
endurance: dist chaos-tools ## the packaged release under everything for 90 minutes, with a check for leaks
	@rm -rf .bench/release && mkdir -p .bench/release
	@tar -C .bench/release --strip-components=1 -xzf dist/keelstate-*-linux-*.tar.gz
	@.bench/release/$(jepsen_run) --everything --check-growth --keep-data --node-env GOMAXPROCS=6 \
	  --rate 10 --keys 16 --batch 6 --clients 2 --workers 3 --log-size 6MiB --node-flag=--checkpoint-interval=40s \
	  --episode 2m --duration $(call duration_or,90m) $(ARGS)

# Each planted bug is built with an overlay and hunted with the simulation, then
# with real processes: -by, -only and more in ARGS (jepsen/mutants).
mutants: deps ## plant bugs and see who finds them: ARGS= (jepsen/mutants/RESULTS.md)
	@$(rocksdb_env) $(GO) run ./jepsen/mutants/run $(ARGS)

bench: deps ## run the benchmarks of docs/benchmarks.md
	@$(rocksdb_env) ROCKSDB_BUILD=$(rocksdb) scripts/bench.sh $(ARGS)

bench-engine: deps ## Nexmark queries on one store, against Flink's default RocksDB options (about 17 minutes)
	@$(rocksdb_env) $(GO) run ./bench/nexmark $(ARGS)

bench-peers: node keelctl ## compare with etcd, NATS and Valkey on three nodes each
	@cd bench/peers && CGO_ENABLED=0 $(GO) build -o ../../.bench/peers/ . tool
	@.bench/peers/peers $(ARGS)

demo: deps ## three nodes, the flights job, a killed leader, a new node, a split, the right answer
	@scripts/demo.sh $(ARGS)

up: deps ## start three nodes on loopback for play
	@scripts/up.sh $(ARGS)

down: ## stop them
	@scripts/down.sh $(ARGS)

status: ## show them
	@scripts/status.sh $(ARGS)

# The stages checks, unit and slow run ShellCheck, or test the script that does.
.PHONY: shell-linter
tools check lint unit: shell-linter
shell-linter:
	@build/deps.sh shellcheck

lint: deps ## the linters, C++ warnings, generated code, layering, dependencies
	@$(runtests) -stages checks

golangci: deps ## golangci-lint on the Go files added after 2684d80
	@GO="$(GO)" $(GO) run ./tests/ci/lintnew

.PHONY: python python-facade python-deps
check test test-slow test-long lint crash compat compat-short: python-deps
python-deps: deps
	@build/deps.sh openssl
	@build/python.sh

python-facade: python-deps ## regenerate the Python client's aio.py from _blocking.py
	.deps/python/bin/python -B clients/python/tools/facade.py

python: python-deps ## test the Python client against real nodes
	$(GO) test ./tests/crashtest -run Python -count=1

.PHONY: protocol-suite
protocol-suite: ## check a client against docs/writing-a-client.md: DRIVER='command' ARGS= (docs/protocol-suite.md)
	@$(GO) run ./client/internal/protocolsuite $(ARGS) $(DRIVER)

.PHONY: java-tools flink-tools java flink-jar flink-demo flink-test flink-conformance bench-flink
.PHONY: flink-jars flink-releases
test: java-tools
tools: flink-tools
java-tools:
	@build/java.sh

flink-tools: java-tools
	@build/deps.sh curl
	@build/flink.sh

java: deps java-tools ## the linters and all tests of the Java client and the Flink backend
	@$(runtests) -stages java,java-slow

# Whatever FLINK is, the stage flink moves a job from 1.20 to 2.2.
.PHONY: flink-upgrade-tools
tools flink-test: flink-upgrade-tools
flink-upgrade-tools: flink-tools
	@FLINK_RELEASE=1.20 build/flink.sh
	@FLINK_RELEASE=2.2 build/flink.sh

flink-test: deps flink-tools flink-jars ## the backend in real Flink processes, with kills and splits
	@$(runtests) -stages flink

flink-jar: java-tools ## build the Flink state backend for FLINK=, in flink/backend/target
	@build/flink-jar.sh $(FLINK:2.3=2.2)

# With 2.3, the stage java-slow does not build the shipped jar, which the later stages run.
test-slow: $(if $(filter 2.3,$(FLINK)),flink-jar)

flink-jars: java-tools ## build it for every release of Flink
	@build/flink-jar.sh 1.20 2.1 2.2

flink-releases: ## all Java tests and the demo on Flink 1.20, 2.1 and 2.3
	@for release in 1.20 2.1 2.3; do $(MAKE) java flink-demo FLINK=$$release || exit; done

flink-conformance: node keelctl java-tools ## Flink's own SQL suites against a real node: SUITES=all|2/4|NAME
	@echo "running Flink's SQL suites; flink/conformance/target/conformance.tsv shows each case as its suite ends"
	@KEELSTATE_BINARIES=$(CURDIR)/bin mvn --batch-mode --quiet -f flink/pom.xml -Pconformance --projects conformance \
	  --also-make -Dtest=SqlSuitesTest -Dsurefire.failIfNoSpecifiedTests=false -Dsuites=$(SUITES) test
	@cat flink/conformance/target/conformance.txt

bench-flink: node keelctl java-tools ## Flink jobs on Keelstate, RocksDB and ForSt (docs/benchmarks.md)
	@GO="$(GO)" build/tools.sh
	@mvn --batch-mode --quiet -f flink/pom.xml --projects bench --also-make -Pclasspath -DskipTests package
	@KEELSTATE_BINARIES=$(CURDIR)/bin java \
	  -cp flink/bench/$(flink_target)/classes:$$(cat flink/bench/$(flink_target)/classpath) \
	  io.keelstate.flink.bench.Bench $(ARGS)

.PHONY: bench-clients
bench-clients: node keelctl python-deps java-tools ## what detours and metrics cost each client (docs/benchmarks.md)
	@.deps/python/bin/python -m pip install --quiet --upgrade --target .deps/otel opentelemetry-sdk==1.46.2
	@mvn --batch-mode --quiet -f clients/java test-compile -Dmdep.outputFile=target/classpath \
	  org.apache.maven.plugins:maven-dependency-plugin:3.11.0:build-classpath
	@$(GO) build -o .bench/ksbench ./bench/ksbench
	@PYTHONPATH=.deps/otel .bench/ksbench clients $(ARGS)

flink-demo: deps ## a Flink job on three nodes, a killed leader, a killed TaskManager, a rescale, the right answer
	@scripts/flink-demo.sh

.PHONY: kafka-tools kafka-flink kafka-test kafka-demo bench-kafka
tools: kafka-tools
kafka-tools: python-deps
	@build/kafka.sh
	@build/kafka-python.sh

# The job's connector fits Flink 2.2 alone, so it runs there whatever FLINK says.
test-slow test-long kafka-test kafka-demo: kafka-flink
kafka-test kafka-demo: flink-jar
kafka-flink: java-tools
	@FLINK_RELEASE=2.2 build/flink.sh
	@echo "building flink/kafka/target/flights-kafka.jar"
	@mvn --batch-mode --quiet -f flink/kafka/pom.xml package

kafka-test: kafka-tools ## the Kafka consumers against a real broker
	@$(runtests) -stages kafka

kafka-demo: kafka-tools ## Go, Python and Flink jobs on Kafka, with killed workers and a split, the right answer
	@$(GO) test ./tests/crashtest -run '^TestKafka$$/^(flights|flink)$$' -timeout 20m -count=1 -v

bench-kafka: node keelctl kafka-tools ## the rate, start and memory of a Kafka consumer
	@$(GO) build -o .bench/kafkabench ./bench/internal/kafkabench
	@.bench/kafkabench $(ARGS)

# Generated code is committed, so only a change of api/proto needs this.
proto: ## regenerate api/keelstatepb from api/proto
	@build/deps.sh protobuf-compiler
	@GO="$(GO)" build/proto.sh api/keelstatepb $(PROTOC_GEN_GO) $(PROTOC_GEN_GO_GRPC)
	@build/proto-python.sh

proto-check: ## fail if api/keelstatepb is not what api/proto generates
	@build/deps.sh protobuf-compiler
	@GO="$(GO)" build/proto.sh --check api/keelstatepb $(PROTOC_GEN_GO) $(PROTOC_GEN_GO_GRPC)
	@build/proto-python.sh --check

fmt: ## gofmt all Go files of the repository
	@git ls-files -co --exclude-standard '*.go' | grep -v '\.pb\.go$$' | xargs gofmt -l -w

vet: deps ## go vet
	$(GO) vet ./...

clean: ## remove binaries and the demo's leavings (keeps .deps and a played-with cluster)
	rm -rf bin dist .demo .flink-demo coverage.out clients/java/target flink/target flink/*/target
