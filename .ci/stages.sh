# The stages of .ci/run. Each has a row below and a function, works alone, and may use the directory $scratch.
# TestEveryTaggedTestHasAStage checks that their commands leave no test out.
#
# The columns are the name, the tier, the lane and the purpose. The stages of a lane run in this order. The lanes "first"
# and "last" have the machine to themselves. Between them, "left" and "right" run side by side, because their tests often wait.
STAGES="\
demo          quick    first  the README's demo
test          quick    first  the README's test command
slow          quick    first  the slow tests, which that command leaves out
lint          quick    first  the linters and type checkers, on all code
race          quick    first  the race detector on the executor, the relay, the node, SQLite and the Go API
sdk           quick    left   the SDKs' own tests, their scenarios on the binary, and their pinned APIs and stored journals
contract      quick    right  the contract suite and one kill test, on Mosquitto
full-size     full     first  make test and make slow with the full number of cases, on the disk
race-rest     full     first  the race detector on the other packages
sdk-binary    full     left   the other tests of the SDKs on the binary, and those of Go programs
faults        full     left   kill loops, failing disks, power cuts, PostgreSQL and the last release's binary; needs root
frameworks    full     right  the adapters with the real agent frameworks, and the chat example in Chromium
sdk-released  full     right  the apps, clients and projects of the last release, also with frameworks
mcp           full     right  the reference MCP servers, and one on the Python MCP SDK
site          full     right  a strict build of the manual's site
recipes       full     right  the tests of the example apps and of the apps of init
guides        full     right  the commands of the README, the tutorial, the guides and the examples
schemathesis  full     right  generated requests to the HTTP API
browser       full     right  the console and the site in Chromium
platforms     full     left   go vet for 32-bit ARM and macOS
dist          full     left   the release files, installed and upgraded; needs root
measuring     full     last   the fault tests that depend on a duration, a rate or memory
mosquitto     release  last   the contract suite on the Mosquitto of Debian unstable
nats          release  last   the contract suite, and the kill and hand-over tests, on nats-server
rabbitmq      release  last   the contract suite on RabbitMQ
cloud         release  last   the contract suite with the limits of AWS IoT Core and Azure Event Grid
clients       release  last   real HTTP clients against failing connections
home          release  last   the home recipes and the guide with the real Home Assistant and zigbee2mqtt
tunnels       release  last   the fleet guide with the real Prometheus, Alertmanager, OpenSSH and Caddy; needs root
gateway       release  last   the gateway scenario with SEEDS seeds, and its scripted downtimes
workflows     release  last   generated workflows with SEEDS seeds
fleet         release  last   20 nodes, a NATS cluster, two folds and PostgreSQL, killed under load
scale         release  last   500 real nodes, then 10,000 simulated ones
soak          release  last   a million messages through a node, a broker and a fold
small-disk    release  last   the gateway scenario on a file system of 16 MiB
systemd       release  last   the deb package on Debian in QEMU; needs root
fuzz          release  last   every Fuzz function, for FUZZTIME each
models        manual   last   LLM agents in llama.cpp and Ollama, with a model that it downloads"

RELEASE_TAGS=$(sed -n 's/^RELEASE_TAGS = //p' Makefile)
ALL_TAGS=browser,clients,dist,faults,fleet,models,sdk,vm,$RELEASE_TAGS
E2E=./internal/test/e2e
SDKTEST=./internal/test/sdktest

# Usage: go_test TAGS ARGUMENT...
# The timeout allows for the other lane, which can double the time of a package.
go_test() {
	run go test -tags "$1,$RELEASE_TAGS" -vet=off -count 1 -parallel 4 -timeout 1h "${@:2}"
}

# Usage: pytest VENV ARGUMENT...
pytest() {
	run "$1/bin/python" -m pytest -q -p no:cacheprovider "${@:2}"
}

# The stages of a lane share one build.
build_binary() {
	export TEST_BINARY=$work/$lane/postrider
	[[ -x $TEST_BINARY ]] || run make build BINARY="$TEST_BINARY"
}

# A Sim with devices looks for the binary on the PATH.
put_binary_on_path() {
	build_binary
	PATH=${TEST_BINARY%/*}:$PATH
}

# The suite

stage_demo() {
	run make demo
}

stage_test() {
	run make test
}

stage_slow() {
	run make slow
}

stage_full_size() {
	build_binary
	run make test TEST_SIZE=full ${affected:+"PACKAGES=$affected"}
}

stage_race() {
	run make race 'PACKAGES=./executor/... ./relay ./internal/sqlite ./node ./durable ./durable/durabletest'
}

stage_race_rest() {
	local quick='executor(/.*)?|relay|internal/sqlite|node|durable(/durabletest)?' packages

	# The race detector has nothing to find in pure parsers, in checks of the repository, or in tests that only run a binary.
	local sequential='agent|packaging|internal/(glob|rawjson|record.*|schedule|secret|units|test/(compat|e2e|repotest))'

	packages=${affected:-$(go list ./...)}
	packages=$(tr ' ' '\n' <<<"$packages" | awk -v omit="^postrider/($quick|$sequential)\$" '$0 !~ omit' | paste -sd' ' -)
	build_binary
	[[ -z $packages ]] || run make race "PACKAGES=$packages"

	# A program that embeds a node checks SQLite's pointers too.
	run env CGO_ENABLED=1 go test -race -tags= -vet=off -timeout 5m ./internal/sqlite -run '^TestCommitsOfAnySizeReachTheWAL$'
}

# The SDKs

QUICK_SDK_TESTS='^Test(Pin|ScenariosOnTheBinary$|Vectors)'
FRAMEWORK_TESTS='^TestFramework'
RELEASED_SDK_TESTS='^Test((Framework)?Released|AppSurvivesTheUpdateOfItsSDK$)'

stage_sdk() {
	run .ci/install python js
	put_binary_on_path
	together test_python_sdk test_javascript_sdk_and_binary
}

test_python_sdk() {
	pytest .ci/python/venv sdk/python
}

test_javascript_sdk_and_binary() {
	run node --test sdk/javascript/test/*.test.js
	go_test sdk $SDKTEST -run "$QUICK_SDK_TESTS"
}

stage_sdk_binary() {
	run .ci/install python js
	build_binary
	go_test sdk $SDKTEST -skip "$QUICK_SDK_TESTS|$FRAMEWORK_TESTS|$RELEASED_SDK_TESTS"
}

stage_sdk_released() {
	run .ci/install python js frameworks
	build_binary
	go_test sdk $SDKTEST -run "$RELEASED_SDK_TESTS" -skip "$FRAMEWORK_TESTS"
	go_test sdk $SDKTEST -parallel 2 -run "${FRAMEWORK_TESTS}Released"
}

stage_frameworks() {
	run .ci/install python js frameworks
	build_binary
	go_test sdk $SDKTEST -parallel 2 -run "$FRAMEWORK_TESTS" -skip "$RELEASED_SDK_TESTS"
	PYTHONPATH=sdk/python pytest .ci/frameworks/venv testdata/frameworks/python
	PYTHONPATH=sdk/python pytest .ci/frameworks/venv testdata/chat

	create_vercel_project
	run node --test "$scratch"/*.test.mjs
}

# The adapter finds the package ai only from a copy of the SDK within a project.
create_vercel_project() {
	run cp testdata/frameworks/javascript/* docs/frameworks.md "$scratch"
	run cp -R sdk/javascript "$scratch/postrider"
	run ln -s "$PWD/.ci/frameworks/node_modules" "$scratch"
}

stage_recipes() {
	run .ci/install python js
	put_binary_on_path
	PYTHONPATH=sdk/python pytest .ci/python/venv {examples,internal/cli/starter/templates}/*/test_*.py
	run node --test {examples,internal/cli/starter/templates}/*/*.test.mjs

	run .ci/install traces
	pytest .ci/traces/venv testdata/traces
}

# The tests with the tag faults

CONTRACT_TESTS='^Test(Contract|StormOfKillsWithBatches)$'
MCP_TESTS='^Test(PythonMCPSDK|ReferenceMCPServers)$'
GUIDE_TESTS='^Test(ReadmeCommands|TutorialCommands|Guide.*|.*ExampleCommands|Starter.*|SDKInstallsFromAPath)$'
API_TESTS='^TestAPIMatchesItsDocument$'
MEASURING_TESTS='^Test(StepsTakeAsLongWithoutBroker|NodeSlowsDownForABrokerThatDiscards|Large(Messages|Results)NeedLittleMemory)$'
MEASURING_TESTS+='|^TestSharedCommitsSurviveFailingSyncs$'

test_faults() {
	build_binary
	TEST_SIZE=full go_test faults "$@"
}

stage_contract() {
	test_faults $E2E -run "$CONTRACT_TESTS"
}

stage_mcp() {
	run .ci/install mcp
	test_faults ./internal/host/tool -run "$MCP_TESTS"
}

stage_guides() {
	run go run . demo
	run .ci/install python
	test_faults $E2E -run "$GUIDE_TESTS"
}

stage_schemathesis() {
	run .ci/install api
	test_faults $E2E -run "$API_TESTS"
}

stage_measuring() {
	test_faults -p 1 ./relay $E2E -run "$MEASURING_TESTS"
}

# Runs only the tests in files with the tag. The slowest packages come first; the others use the time in which they wait.
# shellcheck disable=SC2086 # the paths have no spaces
stage_faults() {
	local files names packages
	files=$(find . -name '*_test.go' -not -path './.*' -exec grep -l '^//go:build.*faults' {} +)
	names=$(sed -n 's/^func \(Test[A-Za-z0-9_]*\).*/\1/p' $files | paste -sd'|' -)
	packages=$(for file in $files; do echo "${file%/*}"; done | sort -u)

	run .ci/install python mosquitto
	test_faults -p 3 $E2E ./internal/test/compat ./internal/sqlite $packages -run "^($names)\$" \
		-skip "$CONTRACT_TESTS|$MCP_TESTS|$GUIDE_TESTS|$API_TESTS|$MEASURING_TESTS"
}

# The site, the console and the release files

stage_site() {
	run make site
}

stage_browser() {
	run make site
	GOGC=400 go_test browser ./internal/web/console/browsertest
}

# These are the settings of make dist, so both use the same compiled packages.
stage_platforms() {
	export GOGC=400
	run env GOOS=linux GOARCH=arm GOARM=7 go vet -tags "$ALL_TAGS" ./...
	run env GOOS=darwin GOARCH=arm64 go vet ./...
}

stage_dist() {
	run .ci/install uv
	run make dist
	go_test dist ./packaging -run '^TestDist'
}

# The release check

stage_mosquitto() {
	run .ci/install mosquitto
	run .ci/mosquitto/unstable "$scratch"
	PATH=$scratch/sbin:$PATH POSTRIDER_TEST_MOSQUITTO=$scratch \
		go_test faults $E2E -run '^Test(Contract|MosquittoSettingsKeepQueuedInputs)$'
}

build_nats() {
	run env GOBIN="$scratch" go install -tags= github.com/nats-io/nats-server/v2@v2.15.4
	PATH=$scratch:$PATH
}

stage_nats() {
	local tests='Contract|EverythingArrivesThroughARealBroker|FoldRecoversEventsLostByTheBroker'
	tests+='|HandOverBetweenTwoNodes|RoutingLoopEndsInOneDeadLetter|StormOfKills'

	build_nats
	POSTRIDER_TEST_BROKER=nats go_test faults $E2E -run "^Test($tests)\$"
}

stage_rabbitmq() {
	POSTRIDER_TEST_BROKER=rabbitmq go_test faults $E2E -run '^TestContract$'
}

stage_cloud() {
	POSTRIDER_TEST_BROKER=cloud go_test faults $E2E -run '^TestContract$'
}

stage_clients() {
	run .ci/install newest-clients
	go_test clients ./internal/host/tool -run '^TestRealClients' ${RECORD:+-record}
}

# The network namespace has only loopback, so these programs can contact nothing else, and their usual ports are free.
stage_home() {
	run .ci/install python home
	build_binary
	run unshare --map-root-user --net .ci/python/venv/bin/python -m pytest -q -p no:cacheprovider testdata/home
}

# The namespaces hide the test's network and mounts from the machine, and end all of its processes.
stage_tunnels() {
	run .ci/install frameworks
	build_binary
	run unshare --mount --net --pid --fork --mount-proc --kill-child \
		.ci/frameworks/venv/bin/python -m pytest -q -p no:cacheprovider testdata/fleet
}

stage_gateway() {
	POSTRIDER_TEST_SEEDS=${SEEDS:-40} go_test faults $E2E -timeout 3h -run '^TestGateway(Scenario|Downtime)$'
}

stage_workflows() {
	run .ci/install js
	POSTRIDER_TEST_SEEDS=${SEEDS:-40} go_test sdk $SDKTEST -timeout 3h -run '^TestGeneratedWorkflows$'
}

stage_fleet() {
	build_nats
	go_test faults,fleet $E2E -run '^TestFleetSurvivesKills$'
}

stage_scale() {
	go_test faults,fleet $E2E -v -run "^TestLargeFleetRecovers\$/${FLEET-}"
}

stage_soak() {
	GOGC=400 go_test faults ./node -v -run '^TestSoak$' -soak 1000000
}

stage_small_disk() {
	go_test faults,fleet $E2E -run '^TestGatewaySoak$'
}

stage_systemd() {
	run make dist
	go_test dist,vm ./packaging -timeout 3h -v -run '^TestSystemd'
}

stage_fuzz() {
	run make fuzz
}

# MODEL is a name on Hugging Face, and MODEL_SERVER is ollama or llama.cpp.
stage_models() {
	run .ci/install frameworks
	go_test faults,models $E2E -run '^TestRealModelServer'
	POSTRIDER_TEST_MODEL=${MODEL-} POSTRIDER_TEST_MODEL_SERVER=${MODEL_SERVER-} \
		go_test faults,models $E2E -timeout 3h -v -run '^TestTrainedModel'
}
