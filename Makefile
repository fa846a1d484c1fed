# `make help` prints the comments that start with `##`. `.venv` is created on first use.
# PYTHON=PROGRAM chooses its Python. The default is an installed one that needs no compiler.
JOBS ?= 4
BIN := .venv/bin
MODULE = $(BIN)/python -m
PIP_INSTALL = $(BIN)/pip install --quiet --disable-pip-version-check
# Otherwise each process of a test run would compile the tests again.
unexport PYTHONDONTWRITEBYTECODE

##@ Run
.PHONY: up kube help clean

# `up` needs no packages for tests. An environment that has them has the product too.
## up: Start a cluster of three nodes (the default target)
up: $(or $(wildcard .venv/installed),.venv/product)
	$(BIN)/conclave up

## kube: Start a cluster and a Kubernetes control plane with three fake nodes
kube: up
	$(BIN)/conclave kube up --fake-nodes 3

## help: List the targets, with their main variables in brackets
help:
	@awk -F ': ' '/^##@ / { print gap substr($$0, 5); gap = "\n" } \
		/^## / { printf "  %-25s %s\n", substr($$1, 4), $$2 }' Makefile

## clean: Delete the virtual environment, the caches and the built packages
clean:
	rm -rf .venv .cache build dist *.egg-info

.venv/product .venv/installed: setup.cfg pyproject.toml
	@tools/create_venv.sh '$(PYTHON)'
	$(PIP_INSTALL) --editable '.$(if $(findstring installed,$@),[test])'
	touch $@

##@ Check a change
.PHONY: format check test-fast test test-rest test-long test-all install-check

# Files run in the order of their names: tests of whole clusters first, and short ones at the end.
PYTEST = $(BIN)/pytest --dist loadfile --no-loadscope-reorder \
	$(SKIPS:%=--allowed-skips=%) $(TIMES:%=--times=%)
# Each test is in `test`, in one of these groups, in `test-long` or in `test-languages`.
TEST_GROUPS := clusters drills searches pages kubernetes kubernetes-searches containers simulations
# Each release of etcd that is built has a Go module. The slow tests use the newest.
ETCD_MODULES := $(sort $(wildcard tests/support/etcd/*/go.mod))
ETCDS := $(ETCD_MODULES:tests/support/%/go.mod=.cache/%/etcd)
SLOW_ETCD := $(or $(ETCD),$(lastword $(ETCDS)))
# The arguments are groups, and a mark. The quiet tests run last. Exit code 5 means there are none.
SLOW_TESTS = export CONCLAVE_ETCD=$(abspath $(SLOW_ETCD)); \
	$(PYTEST) -n $(JOBS) $(SPREAD) $(1:%=--group=%) -m "not quiet$(2:%= and %)"; \
	parallel=$$?; $(PYTEST) -n 2 --dist worksteal $(1:%=--group=%) -m "quiet$(2:%= and %)" \
	|| [ $$? = 5 ] && exit $$parallel

## format: Format the code, and fix lint errors where possible
format: .venv/installed
	$(BIN)/ruff format .
	$(BIN)/ruff check --fix .

## check: Check the format, lint rules, types and import rules
check: .venv/installed
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .
	$(BIN)/mypy
	$(BIN)/lint-imports

## test-fast: Run the quick tests that start no cluster
test-fast: compile
	$(PYTEST) -n 2 -m "not (e2e or slow or long)"

## test: Run check, test-fast, and a few tests on real clusters
test: check compile
	$(PYTEST) -n 3 --group=quick

# One run for all groups keeps the CPUs busier than one run for each.
## test-rest: Run the groups of slow tests that CI has [ETCD JOBS TIMES]
test-rest: compile etcd
	$(call SLOW_TESTS,$(TEST_GROUPS))

## test-long: Find known bugs, and run further variants (not in CI) [KUBE_BIN]
test-long: compile etcd
	$(call SLOW_TESTS,long)

## test-all: Run test, test-rest and test-long
test-all: test test-rest test-long

## install-check: Install the wheel on several Pythons, and use it
install-check: .venv/installed
	$(MODULE) tests.install

##@ Run one group of slow tests
.PHONY: $(TEST_GROUPS:%=test-%) test-connect test-current test-languages

## test-clusters: Members, the supervisor, the proxy, the commands and the Python API
## test-drills: Drills, also against an external etcd
## test-searches: Searches of programs that use etcd
## test-pages: The commands in the documentation, and their output
## test-kubernetes: The control plane, and drills and pages that need it [KUBE_BIN]
## test-kubernetes-searches: Searches of Kubernetes controllers, and stand-ins [KUBE_BIN]
## test-containers: All tests that run a container
## test-simulations: The simulator, property tests, and other long runs without a cluster
$(TEST_GROUPS:%=test-%): test-%: compile etcd
	$(call SLOW_TESTS,$*)

# Most pages are in one file, and they share no cluster.
test-pages: SPREAD = --dist worksteal

## test-connect: Connected clusters, on etcd 3.5, 3.6 and 3.7 [ETCD KUBE_BIN]
test-connect: compile $(or $(ETCD),$(ETCDS))
	failed=0; for etcd in $(abspath $(or $(ETCD),$(ETCDS))); do echo "== $$etcd"; \
		CONCLAVE_ETCD=$$etcd $(PYTEST) -n 2 tests/e2e/connected || failed=$$?; \
	done; exit $$failed

## test-current: All tests with Kubernetes, on its newest release (not in CI) [JOBS]
test-current: compile etcd .cache/kubernetes/kube-apiserver
	$(MAKE) -C tests/kubernetes storage-tests
	export KUBE_BIN=$(abspath .cache/kubernetes); export PATH=$$KUBE_BIN:$$PATH; \
	$(call SLOW_TESTS,,needs_kubernetes)

## test-languages: Searches of programs in Go, Java and Rust (not in CI)
test-languages: compile
	$(MAKE) -C tests/languages
	$(BIN)/pytest --verbose --timeout 1800 tests/languages/test_findings.py

##@ Search for bugs in conclave
.PHONY: sim sim-coverage sim-determinism sim-mutants
.PHONY: differential drills busy-kills overloaded-drills
.PHONY: operations operations-connected operations-backups
.PHONY: operations-times operations-members test-site recoveries stalls blind-test repair-test fuzz

# The argument is the default number of seeds.
SEED_RANGE = --seeds $(or $(SEEDS),$1) --first $(or $(FIRST),0)
SIM_SEED = --seed $(SEED) $(if $(REPLAY),--no-trace --replay $(REPLAY))
SIM_OPTIONS = $(if $(STEPS),--steps $(STEPS)) $(SIM)
SIM_COVERED := node/raft,node/machine,node/watch,node/requests,node/lease,node/peers,node/member

## sim: Simulate 200 clusters with faults [SEED SEEDS FIRST STEPS REPLAY]
sim: .venv/installed
	$(MODULE) tests.simulator $(if $(SEED),$(SIM_SEED),$(call SEED_RANGE,200)) $(SIM_OPTIONS)

## sim-coverage: List the branches that the simulator does not reach [SEEDS]
sim-coverage: .venv/installed
	$(MODULE) coverage run --branch --data-file=.cache/coverage --source=$(SIM_COVERED) \
		-m tests.simulator --workers 1 --seeds $(or $(SEEDS),50)
	$(MODULE) coverage report --data-file=.cache/coverage --show-missing --skip-covered

## sim-determinism: Check that Python's hash seed changes no simulation [SEEDS FIRST]
sim-determinism: .venv/installed
	$(MODULE) tests.simulator --determinism $(or $(SEEDS),100) --first $(or $(FIRST),0)

## sim-mutants: Check that the simulator finds each planted bug [NUMBERS SEEDS]
sim-mutants: .venv/installed
	$(MODULE) tests.simulator.mutants $(NUMBERS) --seeds $(or $(SEEDS),2000) $(SIM_OPTIONS)

## differential: Compare random requests with a real etcd [ETCD OPS SEED AGAINST]
differential: .venv/installed
	$(MODULE) tests.differential $(ETCD:%=--etcd %) --operations $(or $(OPS),10000) \
		--seed $(or $(SEED),1) --against $(or $(AGAINST),cluster)

## drills: Run 24 short drills, and keep those that do not pass [RUNS SEED]
drills: .venv/installed
	$(MODULE) tests.sequences.drills \
		$(if $(RUNS),--runs $(RUNS)) $(if $(SEED),--seed $(SEED))

## busy-kills: Check that drills report each of 200 elections on busy CPUs [RUNS]
busy-kills: compile
	$(MODULE) tests.sequences.busy_kills $(RUNS:%=--runs %)

## overloaded-drills: Run 100 drills on a slow cluster; none may be violated [SEEDS FIRST]
overloaded-drills: compile
	$(MODULE) tests.sequences.overloaded_drills $(call SEED_RANGE,100)

## operations: Run 300 sequences of operations and faults [SEED SEEDS FIRST JOBS ETCD]
operations: compile
	$(MODULE) tests.sequences.operations --jobs $(JOBS) \
		$(if $(SEED),--seed $(SEED)) $(SEEDS:%=--seeds %) $(FIRST:%=--first %) \
		$(CONCLAVE:%=--conclave %) $(ETCD:%=--etcd %) $(TIMEOUT:%=--timeout %)

## operations-connected: Run 100 sequences on a connected etcd [SEED SEEDS FIRST JOBS ETCD]
operations-connected: compile $(or $(ETCD),$(ETCDS))
	$(MODULE) tests.sequences.operations --connect $(dir $(or $(ETCD),$(ETCDS))) \
		--jobs $(JOBS) \
		$(if $(SEED),--seed $(SEED)) --seeds $(or $(SEEDS),100) $(FIRST:%=--first %) \
		$(CONCLAVE:%=--conclave %) $(TIMEOUT:%=--timeout %)

# The argument is the default number of seeds.
MEMBERS = $(MODULE) tests.sequences.operations --members --connect $(dir $(or $(ETCD),$(ETCDS))) \
	--jobs $(JOBS) $(if $(SEED),--seed $(SEED)) $(call SEED_RANGE,$1) \
	$(CONCLAVE:%=--conclave %) $(TIMEOUT:%=--timeout %)

## operations-members: Run 200 sequences on members [SEED SEEDS FIRST JOBS ETCD CONCLAVE]
operations-members: compile $(or $(ETCD),$(ETCDS))
	$(call MEMBERS,200)

## test-site: Run 20 on real machines, as root [SEED SEEDS FIRST JOBS CONCLAVE]
test-site: compile $(or $(ETCD),$(ETCDS)) $(if $(shell command -v containerd),,.cache/containerd)
	$(call MEMBERS,20) --site

## operations-backups: Run 100 sequences of restores [SEED SEEDS FIRST JOBS ETCD]
operations-backups: compile etcd
	$(MODULE) tests.sequences.operations --backups --etcd $(SLOW_ETCD) --jobs $(JOBS) \
		$(if $(SEED),--seed $(SEED)) --seeds $(or $(SEEDS),100) $(FIRST:%=--first %)

## operations-times: Ask for 2,000 past states [SEED SEEDS FIRST JOBS ETCD CONCLAVE KEEP]
operations-times: compile etcd
	$(MODULE) tests.sequences.operations --times --etcd $(SLOW_ETCD) --jobs $(JOBS) \
		$(if $(SEED),--seed $(SEED)) $(call SEED_RANGE,15) $(KEEP:%=--keep %) \
		$(CONCLAVE:%=--conclave %) $(TIMEOUT:%=--timeout %)

## recoveries: Interrupt 100 recoveries of a lost quorum, on both engines [SEEDS]
recoveries: compile
	RECOVERY_SEEDS=$(or $(SEEDS),100) $(BIN)/pytest -n 2 tests/e2e/stores/test_recovery_seeds.py

## stalls: Check that 80 large loads stall no member [SEED SEEDS FIRST SCALE]
stalls: compile
	$(MODULE) tests.sequences.stalls $(if $(SEED),--seed $(SEED),$(call SEED_RANGE,80)) \
		$(if $(SCALE),--scale $(SCALE))

## blind-test: Score diagnose on hidden faults [GROUP SEED ETCD BENCHMARK KEEP]
blind-test: compile
	$(MODULE) tests.sequences.blind $(GROUP:%=--group %) $(SEED:%=--seed %) \
		$(SEEDS:%=--seeds %) $(FIRST:%=--first %) $(METHOD:%=--method %) \
		$(ETCD:%=--etcd %) \
		$(BENCHMARK:%=--benchmark %) $(KEEP:%=--keep %) $(REPLAY:%=--replay %)

## repair-test: Check --auto-repair on 100 real faults [SEEDS FIRST BEYOND HEALTHY]
repair-test: compile etcd
	$(MODULE) tests.sequences.repairs --etcd $(SLOW_ETCD) --jobs $(JOBS) $(SEED:%=--seed %) \
		$(SEEDS:%=--seeds %) $(FIRST:%=--first %) \
		$(BEYOND:%=--beyond) $(HEALTHY:%=--healthy %)

## fuzz: Give each decoder random input [TARGET SECONDS]
fuzz: .venv/installed
	$(MODULE) tests.fuzz --target "$(TARGET)" --seconds $(or $(SECONDS),60)

##@ Measure
.PHONY: bench bench-size bench-commands bench-proxy bench-transparency bench-explore soak
.PHONY: bench-recording bench-namespace host-loss

MEASURE = $(MODULE) tests.bench.interpreter
BENCH_HEAVY = $(MEASURE) tests.bench.heavy_requests $(ETCD:%=--etcd %)
SIZE_OPTIONS = $(ETCD:%=--etcd %) $(BENCHMARK:%=--benchmark %) $(KEYS:%=--keys %)
BENCH_SIZE = $(MEASURE) tests.bench.whole_store $(SIZE_OPTIONS) && \
	$(MEASURE) tests.bench.data_size $(SIZE_OPTIONS)
BENCH_COMMANDS = $(MODULE) tests.bench.commands $(BASELINE:%=--baseline %)
BENCH_PROXY = $(MEASURE) tests.bench.proxy $(MINUTES:%=--minutes %)
BENCH_EXPLORE = $(MEASURE) tests.bench.explore.one_run

## bench: Compare with a real etcd, and run most other benchmarks [ETCD KEEP]
bench: compile
	$(MEASURE) tests.bench.compare $(ETCD:%=--etcd %) $(if $(KEEP),--keep $(KEEP))
	$(MEASURE) tests.bench.leader_loss $(ETCD:%=--etcd %)
	$(BENCH_HEAVY)
	$(BENCH_SIZE)
	$(BENCH_COMMANDS)
	$(BENCH_PROXY)
	$(BENCH_EXPLORE)

## bench-size: Measure a cluster with many keys [ETCD BENCHMARK KEYS]
bench-size: compile
	$(BENCH_SIZE)

## bench-commands: Measure how long commands take [BASELINE]
bench-commands: compile
	$(BENCH_COMMANDS)

## bench-proxy: Measure the cost of the tracing proxy [MINUTES]
bench-proxy: compile
	$(BENCH_PROXY)

## bench-transparency: Compare requests on bad links with and without the proxy
bench-transparency: compile
	$(MODULE) tests.bench.transparency

## bench-explore: Measure searches [BASELINE SEARCHES MODES]
bench-explore: compile
	$(BENCH_EXPLORE)
	$(MODULE) tests.bench.explore.searches $(BASELINE:%=--baseline %) \
		$(SEARCHES:%=--search %) $(MODES:%=--mode %)
	$(MAKE) -C tests/languages controller-runtime
	$(MODULE) tests.bench.explore.first_pass $(BASELINE:%=--baseline %)
	$(MODULE) tests.bench.explore.fields $(BASELINE:%=--baseline %)

## bench-recording: Measure the recording of changes, and their replay [ETCD]
bench-recording: compile
	$(MODULE) tests.bench.recording $(ETCD:%=--etcd %)

## bench-namespace: Measure restores of a namespace and a kind among many objects [ETCD]
bench-namespace: compile
	$(MODULE) tests.bench.namespace_restore $(ETCD:%=--etcd %)

## host-loss: Lose a host 20 times, and restore it from S3 [RUNS ETCD KUBE_BIN]
host-loss: compile
	$(MODULE) tests.bench.host_loss $(RUNS:%=--rounds %) $(ETCD:%=--etcd %)

## soak: Check that memory levels off in an hour of light load [MINUTES RATE]
soak: compile
	$(MODULE) tests.bench.endure --soak $(RATE) \
		--seconds $$((60 * $(or $(MINUTES),60)))

##@ Generate
.PHONY: reference proto screenshots differential-record base-image etcd compile

## reference: Write most of docs/reference/ from the code and tests/generators/
reference: .venv/installed
	$(MODULE) tests.generators.reference

## proto: Write node/proto/*_pb2.py from the .proto files
proto: .venv/installed
	$(MODULE) tests.generators.proto

## screenshots: Write docs/images/ from a real cluster in a browser
screenshots: .venv/installed
	$(MODULE) tests.support.screenshots

## differential-record: Record the responses of the etcd at ETCD=PATH for the tests
differential-record: .venv/installed
	$(MODULE) tests.differential --record --etcd $(ETCD)

## base-image: Build the image that test-containers needs (as root)
base-image:
	tests/support/base_image.sh

## etcd: Build the newest etcd, etcdctl and etcdutl into .cache/etcd (needs Go)
etcd: $(SLOW_ETCD)

# Debug information would only lengthen the build.
GO_BUILD = CGO_ENABLED=0 go build -C $(<D) -buildvcs=false -gcflags=all=-dwarf=false \
	-o $(abspath $(@D))/

# Go names a program after its module.
.cache/etcd/%/etcd: tests/support/etcd/%/go.mod tests/support/etcd/%/go.sum
	$(GO_BUILD) -ldflags=-w tool
	mv $(@D)/server $@

# Kubernetes gets its release from the linker. Go keeps the time of a program that is unchanged.
.cache/kubernetes/kube-apiserver: tests/kubernetes/go.mod tests/kubernetes/go.sum
	release=$$(go list -C $(<D) -m -f '{{.Version}}' k8s.io/kubernetes) && \
	minor=$$(echo $$release | cut -d . -f 2) && set="-X k8s.io/component-base/version" && \
	$(GO_BUILD) -ldflags="-w $$set.gitVersion=$$release $$set.gitMajor=1 \
		$$set.gitMinor=$$minor" tool
	touch $@

# An installation would also start a containerd on the host.
.cache/containerd:
	mkdir -p $@.part && cd $@.part && apt-get download containerd && dpkg-deb -x *.deb .
	rm $@.part/*.deb && mv $@.part $@

# Where the environment forbids Python to save bytecode, each start would compile again.
## compile: Compile the package to bytecode
compile: .venv/installed
	$(MODULE) compileall -q conclave conclave/*/
