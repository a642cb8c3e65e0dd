# make help lists the targets that have a ## comment. The stages of CI are in .ci/stages.sh.

.PHONY: all help demo build meter shop test slow stress race lint ci release-check test-brokers docs sdk-types site dist bench bench-report bench-transaction fuzz

all: build test

help:
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "make %-15s%s\n", $$1, $$2 }' Makefile
	@printf '\nBefore you land a change, run .ci/run --since REV. See .ci/run --help and CONTRIBUTING.md.\n'

BINARY = postrider

# HTTP/2 is left out because the listener serves only HTTP/1.1, also with TLS.
RELEASE_TAGS = nethttpomithttp2

# The binary and the tests have the same settings, so they share their compiled packages. With -trimpath, all clones share
# them too. As variables, the settings also reach the tests that build a program. The linker drops the data for debuggers
# from both, so the compiler need not produce it; stack traces and profiles keep their lines.
SHARED_FLAGS = -trimpath -tags=$(RELEASE_TAGS) -gcflags=all=-dwarf=false
dist docs test slow stress race fuzz: export GOFLAGS := $(filter-out $(SHARED_FLAGS),$(shell go env GOFLAGS)) $(SHARED_FLAGS)
dist docs test slow stress fuzz: export CGO_ENABLED = 0

# Less garbage collection in the compiler, the linker and the tests saves about a tenth of the time.
build meter shop dist test slow stress race: export GOGC = 400

# Records the commit whatever GOFLAGS says, unless git cannot read the checkout.
BUILDVCS = $(shell git rev-parse HEAD >/dev/null 2>&1 && echo auto || echo false)

demo: build ## builds ./postrider and runs its demo
	$(dir $(BINARY))$(notdir $(BINARY)) demo

build: ## ./postrider, a static binary
	@echo 'Compiling $(BINARY). The first build takes a few minutes.'
	CGO_ENABLED=0 go build -buildvcs=$(BUILDVCS) $(SHARED_FLAGS) -ldflags '-s -w' -o $(BINARY) .

meter: ## meter/meter, the outbox app of the README
	CGO_ENABLED=0 go build -buildvcs=$(BUILDVCS) $(SHARED_FLAGS) -ldflags '-s -w' -o meter/meter ./examples/go/meter

shop: ## shop/shop, the order app of the README
	CGO_ENABLED=0 go build -buildvcs=$(BUILDVCS) $(SHARED_FLAGS) -ldflags '-s -w' -o shop/shop ./examples/go/order

# The compiler and the linker run hundreds of times, and only briefly. They save a further tenth if they hardly collect.
# The limit keeps the largest packages near the memory that they need with GOGC = 400.
TOOLS = -toolexec 'env GOGC=1600 GOMEMLIMIT=1280MiB'

# The slowest packages come first, so that none is left running alone. Many tests wait for a disk or a timer, so more run at
# once than a small machine has cores. make lint runs go vet.
PACKAGES = ./fold ./executor ./relay . ./internal/sqlite ./node ./outbox ./...
SUITE = $(TOOLS) -vet=off -p 4 -parallel 8 -timeout $(SUITE_TIMEOUT) $(PACKAGES)

# At the full size or with the race detector, a package may need ten minutes of a core that it shares with others.
SUITE_TIMEOUT = $(if $(TEST_SIZE),1h,20m)
race: SUITE_TIMEOUT = 1h

# A file system in memory saves the cost of fsync. It must allow programs to run, and have 4 GiB to spare.
MEMORY_DIR := $(shell test -w /dev/shm && findmnt -bnro AVAIL,OPTIONS /dev/shm 2>/dev/null | \
	awk '{ ok = $$1 > 4 * 2^30 && !/noexec/ } END { if (ok) print "/dev/shm" }')

# Packages run in parallel anyway, and a process with one processor spends less time on scheduling and locks.
# TEST_SIZE=full uses the disk and all processors.
ifeq ($(TEST_SIZE),)
test slow: export GOMAXPROCS ?= 1
test slow race: export TMPDIR := $(or $(MEMORY_DIR),$(TMPDIR),/tmp)
endif

# One pattern for all slow tests. With alternatives outside the parentheses, Go would compile them again for every test.
SLOW_TESTS = "^($$(grep ^Test testdata/slow-tests.txt | paste -sd'|' -))\$$"

# TEST_SIZE=full also runs the slow tests, and the longest ones with more cases. Go's test cache does not see a variable
# that TestMain reads, so a pattern that matches no test puts the size into the cache key.
test: ## the test suite without its slow tests; PACKAGES=./relay selects packages
	go test -skip $(if $(TEST_SIZE),size=$(TEST_SIZE),$(SLOW_TESTS)) $(SUITE)

slow: ## the tests that make test leaves out; it takes PACKAGES too
	go test -run $(SLOW_TESTS) $(SUITE)

stress: # the suite, shuffled, alongside two busy loops, which exit with their shell
	@for i in 1 2; do while kill -0 $$$$ 2>/dev/null; do :; done & done; go test -count 1 -shuffle on $(SUITE); exit $$?

# Instrumented, SQLite and its C runtime would be 20 times slower. They lock a mutex for every allocation. A mutex reports
# to the detector by itself, so instrumenting its atomic operations in internal/sync would only report each lock twice.
UNINSTRUMENTED = modernc.org/sqlite/lib modernc.org/libc modernc.org/memory internal/sync

# Without RELEASE_TAGS, this build also covers the net/http of a program that embeds a node. By default, the race detector
# delays the exit of every process by a second.
race: # needs a C compiler and its headers; skips two slow tests that have no concurrency
	CGO_ENABLED=1 GORACE=atexit_sleep_ms=0 go test -race -tags= $(UNINSTRUMENTED:%=-gcflags=%=-race=false) -shuffle=on \
		-skip '^Test(SchemaComparison|ReplySchemaAgrees)' $(SUITE)

lint: ## all linters and type checkers
	@.ci/run lint

ci: ## the quick tier of CI, the same as .ci/run
	@.ci/run

release-check: ## the long tests that .ci/run full leaves out; takes hours
	@.ci/run release

test-brokers:
	@.ci/run mosquitto nats rabbitmq cloud

test-%: # one stage of .ci/run
	@.ci/run $*

docs: ## regenerates docs/reference/cli.md from the help texts
	go test ./internal/test/repotest -run TestCLIReferenceIsCurrent -update

TYPES = sdk/javascript/types

# TypeScript 7 checks the code, but drops type parameters and comments from the declarations that it writes for JavaScript.
sdk-types: ## regenerates the declarations of the JavaScript SDK from its JSDoc
	.ci/install js
	rm -rf $(TYPES)
	.ci/js/node_modules/typescript/bin/tsc --allowJs --checkJs --strict --skipLibCheck --target esnext --lib esnext --module nodenext \
		--typeRoots .ci/js/node_modules/@types --types node --declaration --emitDeclarationOnly --outDir $(TYPES) sdk/javascript/index.js

site: ## the manual as a site, in site/index.html
	.ci/install site js
	.ci/site/venv/bin/mkdocs build --strict --config-file packaging/site/mkdocs.yml

dist: ## archives, deb, pip and npm packages, and checksums, in dist/
	go run ./packaging

# One package at a time, so that they do not disturb each other. A missed target is reported but does not fail the run.
bench: ## the short benchmarks, with their ratios and targets
	@go test -run '^$$' -bench . -skip '^BenchmarkReport' -benchmem -p 1 -timeout 30m ./... | awk '{ print } /^ok/ { ok = 1 } /^(--- )?FAIL/ { failed = 1 } \
		/^Benchmark/ { bar = ratio = ""; for (i = 4; i <= NF; i += 2) { if ($$i == "bar") bar = $$(i-1); if ($$i == "ratio") ratio = $$(i-1) } \
			if (bar != "") list[n++] = sprintf("%-40s %6.2f  at least %-4g %s", $$1, ratio, bar, ratio+0 >= bar+0 ? "met" : "NOT MET") } \
		/^Benchmark.*mosquitto/ { mosquitto = 1 } \
		END { print ""; for (i = 0; i < n; i++) print list[i]; if (!mosquitto) print "mosquitto was not measured: it is not installed"; \
			exit failed || !ok }'

# BENCH selects benchmarks as -bench does, for example BENCH='Pipeline|Peer'. The -skip pattern excludes all but BenchmarkReport*.
RUN_REPORT = test -tags faults,sdk -run '^$$' -bench '$(or $(value BENCH),.)' -skip '^Benchmark([^R]|R[^e]|Re[^p])' -benchtime 1x -p 1 -timeout 1h

bench-report: # measures and rewrites the tables in docs/internals/benchmarks.md; takes about an hour
	@{ go $(RUN_REPORT) ./internal/test/compat ./executor ./durable ./relay ./fold ./node ./internal/postgres ./internal/test/e2e ./internal/test/sdktest; \
		go -C internal/test/peerbench $(RUN_REPORT) .; } | awk -v all=$(if $(value BENCH),0,1) -f testdata/bench-report.awk - \
			docs/reference/performance.md docs/internals/benchmarks.md testdata/bench-targets.txt

# BENCH selects DISK/CLIENTS/ENGINE, for example BENCH='fast/^32$/onekey'.
bench-transaction: # a row with a message, against an outbox table and River; takes about five minutes
	go -C internal/test/peerbench test -run '^$$' -bench 'Transaction/$(value BENCH)' -benchtime 1x -timeout 30m .

FUZZTIME ?= 10s
FUZZ_PACKAGES ?= ./...

# Go fuzzes one function at a time. By default, it may spend a minute on minimizing each new input.
fuzz: # every Fuzz function in FUZZ_PACKAGES, each for FUZZTIME
	@set -e; dirs=$$(go list -f '{{.Dir}}' $(FUZZ_PACKAGES)); echo "$$dirs" | while read -r dir; do \
		for name in $$(grep -hos '^func Fuzz[A-Za-z0-9_]*' "$$dir"/*_test.go | cut -c6-); do \
			echo "== $$name"; \
			go test -vet=off -run '^$$' -fuzz "^$$name\$$" -fuzztime $(FUZZTIME) -fuzzminimizetime 1s "$$dir"; \
		done; \
	done
