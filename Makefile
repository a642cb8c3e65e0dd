# build, dist, test, stress, fuzz, bench and docs need only Go. CONTRIBUTING.md lists what the other targets need.

GOLANGCI = go run github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.15.0
ACTIONLINT = go run github.com/rhysd/actionlint/cmd/actionlint@v1.7.12
BINARY = postrider
NATS = github.com/nats-io/nats-server/v2@v2.15.3 # later versions need Go 1.27

# The slowest packages come first, so that none is left running alone. Many tests wait for a disk or a timer, so more run at
# once than a small machine has cores. The test targets leave vet to its own target.
SLOWEST_FIRST = -vet=off -p 4 -parallel 8 ./fold ./executor ./relay . ./internal/sqlite ./node ./outbox
SUITE = $(SLOWEST_FIRST) ./...
PYTHON_SOURCE = testdata/agents testdata/consumer internal/cli/starter/templates/agent.py testdata/tinymodel testdata/openapi examples/feed \
	internal/test/peerbench testdata/clients
JS_SOURCE = internal/cli/starter/templates/agent.mjs .ci/mcp/loopback.cjs
BROWSER_JS_SOURCE = $(wildcard internal/web/console/assets/*.js internal/web/console/browsertest/testdata/*.js packaging/site/static/*.js)
MCP_PYTHON = .ci/mcp/venv
SITE_TOOLS = .ci/site/venv
JS_TOOLS = .ci/js
JS_MODULES = $(JS_TOOLS)/node_modules
ESLINT = $(JS_MODULES)/.bin/eslint --config $(JS_TOOLS)/eslint.config.mjs --max-warnings 0
TSC = $(JS_MODULES)/.bin/tsc --allowJs --checkJs --noEmit --strict --skipLibCheck --target es2022
SDK_JS = sdk/javascript
SDK_JS_SOURCE = $(SDK_JS)/index.js $(SDK_JS)/ai.js $(SDK_JS)/lib $(SDK_JS)/test testdata/sdk/javascript testdata/clients
SDK_TSC = $(TSC) --lib es2023 --module nodenext --typeRoots $(JS_MODULES)/@types --types node
SDK_DECLARATIONS = $(SDK_TSC) --noEmit false --declaration --emitDeclarationOnly $(SDK_JS)/index.js --outDir

# The files that the console embeds, as paths in their npm packages.
VENDORED = htmx.org/dist/htmx.min.js idiomorph/dist/idiomorph-ext.min.js uplot/dist/uPlot.iife.min.js uplot/dist/uPlot.min.css
VENDOR_DIR = internal/web/console/assets/vendor

.PHONY: all build dist docs site test stress race vet lint lint-python lint-js lint-packaging bench bench-report ci mcp-servers schemathesis \
	test-sdk test-sdk-binary test-sdk-python test-sdk-javascript test-sdk-versions sdk-types test-apps-python test-apps-javascript \
	frameworks test-frameworks test-frameworks-binary test-frameworks-python test-frameworks-javascript test-sdk-asyncio \
	test-browser test-faults test-faults-parallel test-faults-measuring test-dist \
	mosquitto test-mosquitto \
	test-brokers test-clients test-nats test-rabbitmq test-cloud test-gateway test-workflows test-fleet test-scale test-soak test-small-disk \
	test-systemd test-models fuzz release-check

all: build test

# Less garbage collection in the linker and the tests saves about a tenth of the time.
build dist vet test stress race test-browser test-soak: export GOGC = 400

# With -trimpath, the build cache applies in any directory, so a new clone compiles only what has changed. As variables,
# these settings also reach the tests that build a program.
test stress race fuzz: export GOFLAGS := $(filter-out -trimpath,$(shell go env GOFLAGS)) -trimpath
test stress fuzz: export CGO_ENABLED = 0

# A file system in memory saves the cost of fsync. It must allow programs to run, and have 4 GiB to spare.
MEMORY_DIR := $(shell test -w /dev/shm && findmnt -bnro AVAIL,OPTIONS /dev/shm 2>/dev/null | \
	awk '{ ok = $$1 > 4 * 2^30 && !/noexec/ } END { if (ok) print "/dev/shm" }')

# Packages run in parallel anyway, and a process with one processor spends less time on scheduling and locks.
# TEST_SIZE=full uses the disk and all processors.
ifeq ($(TEST_SIZE),)
test: export GOMAXPROCS ?= 1
test race: export TMPDIR := $(or $(MEMORY_DIR),$(TMPDIR),/tmp)
endif

# By default, the race detector delays the exit of every process by a second.
race: export GORACE = atexit_sleep_ms=0

# Records the commit whatever GOFLAGS says, unless git cannot read the checkout.
BUILDVCS = $(shell git rev-parse HEAD >/dev/null 2>&1 && echo auto || echo false)

# HTTP/2 is left out because the listener serves only HTTP/1.1, also with TLS.
RELEASE_TAGS = nethttpomithttp2

build: # a static, stripped binary
	CGO_ENABLED=0 go build -buildvcs=$(BUILDVCS) -trimpath -tags $(RELEASE_TAGS) -ldflags '-s -w' -o $(BINARY) .

dist: # archives, deb packages and checksums in dist/; MAINTAINER='NAME <ADDRESS>' names the packages' maintainer
	go run ./packaging

docs: # regenerates docs/reference/cli.md
	go test . -run TestCLIReferenceIsCurrent -update

# TEST_SIZE=full runs the longest tests with more cases. Go's test cache does not see a variable that TestMain reads, so a
# pattern that matches no test puts the size into the cache key.
test:
	go test -timeout 20m$(if $(TEST_SIZE), -skip size=$(TEST_SIZE)) $(SUITE)

stress: # the suite, shuffled, alongside two busy loops, which exit with their shell
	@for i in 1 2; do while kill -0 $$$$ 2>/dev/null; do :; done & done; go test -count 1 -shuffle on -timeout 20m $(SUITE); exit $$?

# Instrumented, SQLite and its C runtime would be 20 times slower. They lock a mutex for every allocation. A mutex reports
# to the detector by itself, so instrumenting its atomic operations in internal/sync would only report each lock twice.
UNINSTRUMENTED = modernc.org/sqlite/lib modernc.org/libc modernc.org/memory internal/sync

# The race detector has nothing to find in pure parsers, in checks of the documentation, or in tests that only run a
# binary. New packages and tests are included unless they are listed here.
NO_RACE_PACKAGES = agent packaging $(addprefix internal/,glob rawjson record% schedule secret units test/compat test/e2e)
NO_RACE_TESTS = ^Test(DocLinks|DocsName|TroubleshootingQuotes|SchemaComparison|ReplySchemaAgrees)
RACE_PACKAGES = $(filter-out $(addprefix postrider/,$(NO_RACE_PACKAGES)),$(shell go list ./...))

race: # needs a C compiler and its headers
	CGO_ENABLED=1 go test -race $(UNINSTRUMENTED:%=-gcflags=%=-race=false) -exec '"$(CURDIR)/.ci/race-exec"' -shuffle=on -timeout 15m \
		-skip '$(NO_RACE_TESTS)' $(SLOWEST_FIRST) $(RACE_PACKAGES)
	@# A program that embeds a node checks SQLite's pointers too.
	CGO_ENABLED=1 go test -race -vet=off -timeout 5m ./internal/sqlite -run '^TestCommitsOfAnySizeReachTheWAL$$'

ALL_TAGS = -tags browser,clients,dist,faults,fleet,models,sdk,vm

vet: # also for 32-bit ARM and macOS, with the settings of make dist so that both use the same compiled packages
	go vet ./...
	go vet $(ALL_TAGS) ./...
	go -C examples/embed vet ./...
	go -C internal/test/peerbench vet ./...
	GOOS=linux GOARCH=arm GOARM=7 CGO_ENABLED=0 go vet -trimpath $(ALL_TAGS),$(RELEASE_TAGS) ./...
	GOOS=darwin GOARCH=arm64 CGO_ENABLED=0 go vet -trimpath -tags $(RELEASE_TAGS) ./...

lint: # builds the linter on first use
	$(GOLANGCI) run ./...
	cd examples/embed && $(GOLANGCI) run ./...
	cd internal/test/peerbench && $(GOLANGCI) run ./...

lint-python: $(MCP_PYTHON)/installed $(SITE_TOOLS)/installed
	flake8 --max-line-length 160 --extend-ignore E401 $(PYTHON_SOURCE) testdata/mcp packaging/site
	mypy --cache-dir /dev/null --ignore-missing-imports $(filter-out examples/feed,$(PYTHON_SOURCE))
	mypy --cache-dir /dev/null examples/feed # separately, because testdata/consumer also has a module named consumer
	$(MCP_PYTHON)/bin/mypy --cache-dir /dev/null --strict testdata/mcp # with the types of the MCP SDK
	$(MCP_PYTHON)/bin/mypy --cache-dir /dev/null --strict --python-executable $(SITE_TOOLS)/bin/python packaging/site

lint-packaging: # the shell scripts, the GitHub workflow and the alert rules
	$(ACTIONLINT) .github/workflows/*.yml
	shellcheck .ci/run .ci/race-exec packaging/testdata/*.sh .ci/mosquitto/unstable $(filter-out %.yaml,$(wildcard packaging/deb/*))
	promtool check rules packaging/prometheus/alerts.yml
	promtool test rules packaging/prometheus/alerts_test.yml

lint-js: $(JS_MODULES)/.package-lock.json # installs the tools on first use
	$(ESLINT) $(JS_SOURCE) $(BROWSER_JS_SOURCE) $(SDK_JS_SOURCE)
	$(TSC) --lib es2022 --module nodenext --typeRoots $(JS_MODULES)/@types --types node $(JS_SOURCE)
	$(TSC) --lib es2022,dom,dom.iterable --module preserve --baseUrl $(JS_MODULES) $(JS_TOOLS)/globals.d.ts $(BROWSER_JS_SOURCE)
	for file in $(VENDORED); do cmp $(JS_MODULES)/$$file $(VENDOR_DIR)/$${file##*/} || exit; done

.ci/%/node_modules/.package-lock.json: .ci/%/package-lock.json
	cd .ci/$* && npm ci --include=dev --ignore-scripts --no-audit --no-fund

PYTHON_TOOLS = .ci/python/venv
SDK_PYTHON_SOURCE = sdk/python/postrider testdata/sdk/python testdata/gateway
PYTHON_ADAPTERS = sdk/python/postrider/pydantic_ai.py sdk/python/postrider/openai_agents.py

# The environment links to its interpreter, and python3 may itself be a temporary link, as in .ci/run.
define INSTALL_VENV
"$$(python3 -c 'import os, sys; print(os.path.realpath(sys.executable))')" -m venv --clear $(1)
$(1)/bin/pip install --quiet --disable-pip-version-check -r $<
touch $@
endef

$(PYTHON_TOOLS)/installed: .ci/python/requirements.txt
	$(call INSTALL_VENV,$(PYTHON_TOOLS))

test-sdk: test-sdk-binary test-sdk-python test-sdk-javascript test-apps-python test-apps-javascript

test-sdk-python: $(PYTHON_TOOLS)/installed # installs the tools on first use
	$(PYTHON_TOOLS)/bin/ruff check --no-cache --config sdk/python/pyproject.toml $(SDK_PYTHON_SOURCE) sdk/python/tests
	$(PYTHON_TOOLS)/bin/ruff format --no-cache --config sdk/python/pyproject.toml --check $(SDK_PYTHON_SOURCE) sdk/python/tests
	MYPYPATH=sdk/python $(PYTHON_TOOLS)/bin/mypy --cache-dir /dev/null --strict $(PYTHON_ADAPTERS:%=--exclude %) $(SDK_PYTHON_SOURCE)
	$(PYTHON_TOOLS)/bin/pytest -q -p no:cacheprovider sdk/python

test-sdk-javascript: $(JS_MODULES)/.package-lock.json # installs the tools on first use
	$(ESLINT) $(SDK_JS_SOURCE)
	dir=$$(mktemp -d) && trap 'rm -r "$$dir"' EXIT && $(SDK_DECLARATIONS) $$dir && \
		{ diff -ru $(SDK_JS)/types $$dir || { echo 'the declarations are out of date; run make sdk-types'; exit 1; }; }
	$(SDK_TSC) $(SDK_JS)/test/inference.ts $(wildcard testdata/sdk/javascript/*.mjs testdata/clients/*.mjs)
	node --test $(SDK_JS)/test/*.test.js

define INSTALL_CONDA
rm -rf $(@D)
micromamba create --quiet --yes --prefix "$(CURDIR)/$(@D)" --override-channels --channel conda-forge $(1)
$(@D)/bin/python -m pip install --quiet --disable-pip-version-check -r $(2)
touch $@
endef

$(patsubst %,.ci/%/venv/installed,oldest newest frameworks): .ci/%/venv/installed: .ci/%/interpreters.txt .ci/%/requirements.txt
	$(call INSTALL_CONDA,--file $<,.ci/$*/requirements.txt)

# The SDKs' own tests on the oldest and the newest Python and Node.js. One at a time, because micromamba locks its cache.
test-sdk-versions: $(JS_MODULES)/.package-lock.json
	for env in .ci/oldest/venv .ci/newest/venv; do \
		$(MAKE) $$env/installed && $$env/bin/python -m pytest -q -p no:cacheprovider sdk/python && \
		$$env/bin/node --test $(SDK_JS)/test/*.test.js || exit; \
	done
	$(MAKE) test-sdk-asyncio

.ci/asyncio/venv/%/installed: .ci/asyncio/requirements.txt
	$(call INSTALL_CONDA,python=$* pip,$<)

test-sdk-asyncio: # the event loop depends on details of asyncio, so it is also tested on the versions in between
	for env in $(addprefix .ci/asyncio/venv/,3.10 3.11 3.12 3.13 3.14); do \
		$(MAKE) $$env/installed && $$env/bin/python -m pytest -q -p no:cacheprovider sdk/python/tests/test_asyncio*.py || exit; \
	done

sdk-types: $(JS_MODULES)/.package-lock.json # regenerates the declarations of the JavaScript SDK from its JSDoc
	rm -rf $(SDK_JS)/types
	$(SDK_DECLARATIONS) $(SDK_JS)/types

test-sdk-binary: $(JS_MODULES)/.package-lock.json $(PYTHON_TOOLS)/installed # the apps of testdata/sdk on the binary, in both languages; needs Mosquitto
	go test -tags sdk -vet=off -count 1 -parallel 4 -timeout 30m ./internal/test/sdktest -skip '^TestFramework'

# The agent frameworks have their own interpreters, because Vercel's needs a newer Node.js than Debian has.
FRAMEWORKS = .ci/frameworks
FRAMEWORK_TESTS = testdata/frameworks

frameworks: $(FRAMEWORKS)/venv/installed $(FRAMEWORKS)/node_modules/.package-lock.json

test-frameworks: test-frameworks-binary test-frameworks-python test-frameworks-javascript # installs them on first use

test-frameworks-binary: frameworks
	go test -tags sdk -vet=off -count 1 -parallel 2 -timeout 15m ./internal/test/sdktest -run '^TestFramework'

test-frameworks-python: frameworks $(PYTHON_TOOLS)/installed
	$(PYTHON_TOOLS)/bin/ruff check --no-cache --config sdk/python/pyproject.toml $(FRAMEWORK_TESTS)/python
	$(PYTHON_TOOLS)/bin/ruff format --no-cache --config sdk/python/pyproject.toml --check $(FRAMEWORK_TESTS)/python
	$(FRAMEWORKS)/venv/bin/mypy --cache-dir /dev/null --strict $(PYTHON_ADAPTERS) $(FRAMEWORK_TESTS)/python/*_app.py
	PYTHONPATH=sdk/python $(FRAMEWORKS)/venv/bin/pytest -q -p no:cacheprovider $(FRAMEWORK_TESTS)/python

# The adapter finds the package ai only from a copy of the SDK within a project.
test-frameworks-javascript: frameworks $(JS_MODULES)/.package-lock.json
	$(ESLINT) $(FRAMEWORK_TESTS)/javascript
	dir=$$(mktemp -d) && trap 'rm -r "$$dir"' EXIT && cp $(FRAMEWORK_TESTS)/javascript/* docs/frameworks.md $$dir && \
		cp -R $(SDK_JS) $$dir/postrider && ln -s "$(CURDIR)/$(FRAMEWORKS)/node_modules" $$dir && \
		$(SDK_TSC) $$dir/postrider/lib/ai.js $$dir/vercel_app.mjs && $(FRAMEWORKS)/venv/bin/node --test $$dir/*.test.mjs

# The examples reach the SDK through a link named postrider.
PYTHON_APPS = examples/alarm examples/assistant examples/home examples/thermostat internal/cli/starter/templates/python
PYTHON_APP_SOURCE = $(wildcard $(PYTHON_APPS:=/*.py) packaging/testdata/*.py)
RUFF_APPS = --no-cache --config sdk/python/pyproject.toml --config "per-file-target-version = {'examples/home/*' = 'py311'}" \
	--config "lint.isort.known-first-party = ['postrider', 'app', 'assistant', 'pumps', 'settings', 'thermostat']"

test-apps-python: $(PYTHON_TOOLS)/installed # the examples, and the app that init writes
	$(PYTHON_TOOLS)/bin/ruff check $(RUFF_APPS) $(PYTHON_APP_SOURCE)
	$(PYTHON_TOOLS)/bin/ruff format $(RUFF_APPS) --check $(PYTHON_APP_SOURCE)
	MYPYPATH=sdk/python $(PYTHON_TOOLS)/bin/mypy --cache-dir /dev/null --strict $(PYTHON_APP_SOURCE)
	PYTHONPATH=sdk/python $(PYTHON_TOOLS)/bin/pytest -q -p no:cacheprovider $(wildcard $(PYTHON_APPS:=/test_*.py))

JS_APP_SOURCE = $(wildcard examples/order/*.mjs internal/cli/starter/templates/node/*.mjs)

test-apps-javascript: $(JS_MODULES)/.package-lock.json
	$(ESLINT) $(JS_APP_SOURCE)
	$(SDK_TSC) $(JS_APP_SOURCE)
	node --test $(filter %.test.mjs,$(JS_APP_SOURCE))

$(MCP_PYTHON)/installed: .ci/mcp/requirements.txt
	$(call INSTALL_VENV,$(MCP_PYTHON))

mcp-servers: $(MCP_PYTHON)/installed # installs the Python MCP SDK and the reference servers; their tests would too, but within a time limit
	cd .ci/mcp && npm ci --include=dev --ignore-scripts --no-audit --no-fund

.ci/api/venv/installed: .ci/api/requirements.txt
	$(call INSTALL_VENV,.ci/api/venv)

schemathesis: .ci/api/venv/installed # installs it for TestAPIMatchesItsDocument, which would too, but within a time limit

$(SITE_TOOLS)/installed: .ci/site/requirements.txt
	$(call INSTALL_VENV,$(SITE_TOOLS))

site: $(SITE_TOOLS)/installed $(JS_MODULES)/.package-lock.json # the manual in site/index.html; installs MkDocs on first use
	$(SITE_TOOLS)/bin/mkdocs build --strict --config-file packaging/site/mkdocs.yml

.ci/mosquitto/venv/installed: .ci/mosquitto/packages.txt
	rm -rf $(@D)
	micromamba create --quiet --yes --prefix "$(CURDIR)/$(@D)" --override-channels --channel conda-forge --file $<
	touch $@

mosquitto: .ci/mosquitto/venv/installed # a newer version than Debian's, for the test of examples/mosquitto

# One package at a time, so that they do not disturb each other. A missed target is reported but does not fail the run.
bench: # lists the ratios and their targets at the end; also measures Mosquitto if it is installed
	@go test -run '^$$' -bench . -skip '^BenchmarkReport' -benchmem -p 1 -timeout 30m ./... | awk '{ print } /^ok/ { ok = 1 } /^(--- )?FAIL/ { failed = 1 } \
		/^Benchmark/ { bar = ratio = ""; for (i = 4; i <= NF; i += 2) { if ($$i == "bar") bar = $$(i-1); if ($$i == "ratio") ratio = $$(i-1) } \
			if (bar != "") list[n++] = sprintf("%-40s %6.2f  at least %-4g %s", $$1, ratio, bar, ratio+0 >= bar+0 ? "met" : "NOT MET") } \
		/^Benchmark.*mosquitto/ { mosquitto = 1 } \
		END { print ""; for (i = 0; i < n; i++) print list[i]; if (!mosquitto) print "mosquitto was not measured: it is not installed"; \
			exit failed || !ok }'

# BENCH selects benchmarks as -bench does, for example BENCH='Pipeline/50|Peer'. The -skip pattern excludes all but BenchmarkReport*.
RUN_REPORT = test -tags faults,sdk -run '^$$' -bench '$(or $(value BENCH),.)' -skip '^Benchmark([^R]|R[^e]|Re[^p])' -benchtime 1x -p 1 -timeout 1h

bench-report: # measures and rewrites the table in docs/internals/benchmarks.md; takes about an hour
	@{ go $(RUN_REPORT) ./internal/test/compat ./executor ./relay ./fold ./node ./internal/postgres ./internal/test/e2e ./internal/test/sdktest; \
		go -C internal/test/peerbench $(RUN_REPORT) .; } | awk -v all=$(if $(value BENCH),0,1) -f testdata/bench-report.awk - docs/reference/performance.md docs/internals/benchmarks.md

test-browser: site $(JS_MODULES)/.package-lock.json # the console and the site in Chromium; installs axe-core on first use
	go test -tags browser -vet=off -count 1 -parallel 4 -timeout 10m ./internal/web/console/browsertest

# Kill loops, scale tests, failing disks, real brokers and the released binaries. Only tests in files with the faults tag run
# here. A missing tool fails them. Only the power-cut tests skip, if loop devices or mount namespaces are not permitted.
FAULTS = $(shell grep -l --include='*_test.go' -r '^//go:build.*faults' .)
TEST_FAULTS = TEST_SIZE=full go test -tags faults -vet=off -count 1 -parallel 4 -timeout 30m

# These tests measure a duration, a rate or the peak memory of a process, so they run alone.
MEASURING = ^Test(OutboxRelayPairedTiming|NodeSlowsDownForABrokerThatDiscards|Large(Messages|Results)NeedLittleMemory)$$

test-faults: test-faults-parallel
	$(MAKE) test-faults-measuring

test-faults-parallel: mosquitto # the slowest packages come first; the others use the time in which they wait
	@test -n "$(FAULTS)"
	$(TEST_FAULTS) -p 3 -skip '$(MEASURING)' -run '^('"$$(sed -n 's/^func \(Test[A-Za-z0-9_]*\).*/\1/p' $(FAULTS) | paste -sd'|' -)"')$$' \
		./internal/test/e2e ./internal/test/compat ./internal/sqlite $(sort $(dir $(FAULTS)))

test-faults-measuring:
	$(TEST_FAULTS) -p 1 -run '$(MEASURING)' ./relay ./internal/test/e2e

test-dist: dist # installs the release files outside the checkout and uses them
	go test -tags dist -vet=off -count 1 -parallel 4 -timeout 15m ./packaging -run '^TestDist'

test-systemd: dist # the deb package on Debian in QEMU; builds the machine's image on first use; not part of ci
	go test -tags dist,vm -vet=off -count 1 -timeout 3h -v ./packaging -run '^TestSystemd'

# The contract suite on the brokers that test-faults does not cover. Not part of ci.
E2E = go test -tags faults -count 1 -parallel 4 -timeout 15m ./internal/test/e2e -run

test-brokers: test-mosquitto test-nats test-rabbitmq test-cloud

test-mosquitto: # downloads the version in Debian unstable; also tests examples/mosquitto with it
	dir=$$(mktemp -d) && trap 'rm -r "$$dir"' EXIT && .ci/mosquitto/unstable $$dir && \
		PATH=$$dir/sbin:$$PATH POSTRIDER_TEST_MOSQUITTO=$$dir $(E2E) '^Test(Contract|MosquittoSettingsKeepQueuedInputs)$$'

# A prefix for a command that needs nats-server in its PATH.
WITH_NATS = dir=$$(mktemp -d) && trap 'rm -r "$$dir"' EXIT && GOBIN=$$dir go install $(NATS) && PATH=$$dir:$$PATH

test-nats: # builds nats-server; also runs the kill and hand-over tests against it
	$(WITH_NATS) POSTRIDER_TEST_BROKER=nats $(E2E) \
		'^Test(Contract|EverythingArrivesThroughARealBroker|FoldRecoversEventsLostByTheBroker|HandOverBetweenTwoNodes|RoutingLoopEndsInOneDeadLetter|StormOfKills)$$'

test-rabbitmq: # starts a private instance of Debian's rabbitmq-server
	POSTRIDER_TEST_BROKER=rabbitmq $(E2E) '^TestContract$$'

test-cloud: # Mosquitto behind a proxy that enforces the limits of AWS IoT Core and Azure Event Grid
	POSTRIDER_TEST_BROKER=cloud $(E2E) '^TestContract$$'

CLIENTS = .ci/oldest-clients .ci/newest-clients

$(CLIENTS:=/venv/installed): .ci/%-clients/venv/installed: .ci/%/interpreters.txt .ci/%-clients/requirements.txt
	$(call INSTALL_CONDA,--file $< curl wget,.ci/$*-clients/requirements.txt)

# Real HTTP clients against failing connections; not part of ci. RECORD=1 rewrites the output that make test replays.
test-clients: $(CLIENTS:=/venv/installed) $(CLIENTS:=/node_modules/.package-lock.json)
	go test -tags clients -vet=off -count 1 -parallel 4 -timeout 30m ./internal/host/tool -run '^TestRealClients'$(if $(RECORD), -record)

SEEDS = 40

test-gateway: # the gateway scenario with SEEDS seeds, of which ci runs only the first, and its scripted downtimes
	POSTRIDER_TEST_SEEDS=$(SEEDS) go test -tags faults -vet=off -count 1 -parallel 4 -timeout 3h ./internal/test/e2e \
		-run '^TestGateway(Scenario|Downtime)$$'

test-workflows: # generated workflows with SEEDS seeds, of which ci runs only the first
	POSTRIDER_TEST_SEEDS=$(SEEDS) go test -tags sdk -vet=off -count 1 -parallel 4 -timeout 3h ./internal/test/sdktest \
		-run '^TestGeneratedWorkflows$$'

test-fleet: # 20 nodes, a NATS cluster, two folds and PostgreSQL, killed under load; not part of ci
	$(WITH_NATS) go test -tags faults,fleet -count 1 -timeout 15m ./internal/test/e2e -run '^TestFleetSurvivesKills$$'

test-scale: # 1,000 real nodes, then 10,000 simulated ones, with churn, lost events and a broker restart; not part of ci
	go test -tags faults,fleet -vet=off -count 1 -timeout 30m -v ./internal/test/e2e -run '^TestLargeFleetRecovers$$/$(FLEET)'

test-soak: # a million messages through a node, a broker and a fold with retention; not part of ci
	go test -tags faults -count 1 -timeout 1h -v ./node -run '^TestSoak$$' -soak 1000000

test-small-disk: # the gateway scenario on a file system of 16 MiB, through ten times its size in inputs; not part of ci
	go test -tags faults,fleet -vet=off -count 1 -timeout 30m ./internal/test/e2e -run '^TestGatewaySoak$$'

# MODEL is a name on Hugging Face, and MODEL_SERVER is ollama or llama.cpp.
test-models: frameworks # LLM agents with a scripted and a trained model in real servers; downloads the trained one; not part of ci
	go test -tags faults,models -count 1 -timeout 15m ./internal/test/e2e -run '^TestRealModelServer'
	POSTRIDER_TEST_MODEL='$(MODEL)' POSTRIDER_TEST_MODEL_SERVER='$(MODEL_SERVER)' \
		go test -tags faults,models -count 1 -timeout 3h -v ./internal/test/e2e -run '^TestTrainedModel'

FUZZTIME = 10s
FUZZ_PACKAGES = ./...

# Go fuzzes one function at a time. By default, it may spend a minute on minimizing each new input.
# A bare "context deadline exceeded" at the end of FUZZTIME, with no saved input, is a race in Go 1.26
# (https://go.dev/issue/75804). A count, such as FUZZTIME=100000x, avoids it.
fuzz: # every Fuzz function in FUZZ_PACKAGES, each for FUZZTIME; not part of ci
	@set -e; dirs=$$(go list -f '{{.Dir}}' $(FUZZ_PACKAGES)); echo "$$dirs" | while read -r dir; do \
		for name in $$(grep -hos '^func Fuzz[A-Za-z0-9_]*' "$$dir"/*_test.go | cut -c6-); do \
			echo "== $$name"; \
			go test -vet=off -run '^$$' -fuzz "^$$name\$$" -fuzztime $(FUZZTIME) -fuzzminimizetime 1s "$$dir"; \
		done; \
	done

release-check: # what ci leaves out, except test-models; one at a time, because each needs the whole machine
	$(MAKE) -j1 test-brokers test-clients test-gateway test-workflows test-fleet test-scale test-soak test-small-disk test-systemd fuzz

ci: lint lint-python lint-js lint-packaging site vet build test race test-sdk test-sdk-versions test-frameworks test-browser test-faults test-dist
