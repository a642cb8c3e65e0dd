# The rules of .ci/run --since, which docs/internals/tests.md describes.

# The minutes that a change may add to the quick tier. Together they take at most 45 on two cores.
BUDGET=27

# Estimates of the minutes that each stage adds. Allow at least half of the CPU time that .ci/run reports for it. The
# stages that a change affects are chosen in this order, if they fit into the rest of the budget.
MINUTES='site=1 recipes=1 guides=1 mcp=1 browser=1 schemathesis=1 faults=7 sdk-binary=8 frameworks=7
	dist=5 platforms=2 measuring=3 race-rest=5 sdk-released=8 full-size=10'

# The code that stores, ships and folds records.
CORE='executor|outbox|relay|fold|node|internal/(sqlite|mqtt|postgres|record|backups|systemd)'

# A stage is affected by the paths that match one of its rows. A path needs no row, because the quick tier builds, lints
# and tests everything.
RULES="\
site          ^(docs|packaging/site|\.ci/site)/|^[A-Z]+\.md$
recipes       ^(examples|sdk|internal/cli/starter|testdata/traces|\.ci/traces)/
guides        ^(docs|examples|sdk|durable|internal/(cli|test/e2e))/|^README\.md$
mcp           ^(internal/host/tool|testdata/mcp|\.ci/mcp)/
browser       ^(internal/(web|ops)|packaging/site)/
schemathesis  ^(internal/(web|ops)|testdata/openapi|\.ci/api)/|^internal/test/e2e/openapi_
faults        ^($CORE|internal/(cli|host))/|^schema\.sql$|^go\.(mod|sum)$
faults        ^internal/test/(e2e|compat|released|bintest|mqtttest|pgtest)/|^testdata/(gateway|compat|stored|consumer)/
faults        ^examples/|^docs/(.*/)?(postgres|upgrading|brokers)
sdk-binary    ^(durable|internal/builtin)/
sdk-binary    ^(sdk|testdata/sdk|internal/(host/(agenthost|app|tool)|replay|test/sdktest))/|^docs/unattended\.md$
frameworks    ^sdk/.*(adapters/|/(ai|pydantic_ai|openai_agents)\.)|^(testdata|testdata/stored/.*|\.ci)/frameworks/
frameworks    ^testdata/compat/api-adapters-
frameworks    ^(examples|testdata)/chat/|^internal/test/sdktest/framework_|^docs/(frameworks|streaming)\.md$
dist          ^packaging/|(^|/)(package\.json|pyproject\.toml)$|^\.ci/uv/|^\.dockerignore$
platforms     _(linux|darwin|unix|other|arm)\.go$|^go\.(mod|sum)$|^packaging/.*\.go$
measuring     ^(relay|internal/(mqtt|sqlite))/
race-rest     \.go$|(^|/)(schema|node)\.sql$
sdk-released  ^(sdk|internal/(host/(agenthost|app)|test/released))/|^internal/test/sdktest/.*(release|update)_
full-size     \.go$|(^|/)(schema|node)\.sql$"

# The Go packages for the stages full-size and race-rest. If it is empty, they test all.
affected=

# The stages that the changes select, but that do not fit into the budget.
postponed=

# Selects the stages for the differences between a revision and the working tree. A moved file counts in both places.
select_changed() {
	local base paths entry stage minutes left=$BUDGET named=$selected
	base=$(git rev-parse --verify --quiet "$1^{commit}") || refuse "--since: \"$1\" is not a commit of this repository"
	paths=$({ git diff -z --name-only --no-renames "$base" -- && git ls-files -z --others --exclude-standard; } | tr '\0' '\n')

	for entry in $MINUTES; do
		stage=${entry%=*} minutes=${entry#*=}
		if [[ " $selected" == *" $stage "* ]] || ! is_affected "$stage" "$paths"; then
			continue
		elif ((minutes <= left)); then
			select_stages "$stage"
			left=$((left - minutes))
		else
			postponed+=" $stage"
		fi
	done

	# A stage that the user has named is not narrowed.
	if [[ $selected =~ full-size|race-rest && ! $named =~ full-size|race-rest ]]; then
		affected=$(affected_packages "$paths")
	fi
}

# Usage: is_affected STAGE PATHS
is_affected() {
	local stage pattern
	while read -r stage pattern; do
		[[ $stage != "$1" ]] || ! grep -Eq "$pattern" <<<"$2" || return 0
	done <<<"$RULES"
	return 1
}

report_postponed() {
	[[ -z $postponed ]] || echo "Also affected, but left to the nightly run for lack of time: .ci/run$postponed"
}

# Prints the packages whose tests have changed, or import a changed package, also indirectly.
affected_packages() {
	go list -e -test -f '{{.ImportPath}} {{join .Deps " "}}' ./... | CHANGED=$1 awk '
		BEGIN {
			for (n = split(ENVIRON["CHANGED"], paths, "\n"); n > 0; n--) {
				package = "postrider/" (paths[n] == "schema.sql" ? "internal/sqlite/node.sql" : paths[n])
				sub("/[^/]*$", "", package)
				if (paths[n] ~ /_test\.go$/) tests[package]
				else if (paths[n] ~ /\.(go|sql)$/) code[package]
			}
			print "postrider/internal/test/compat" # it runs the binary instead of importing its packages
		}
		sub(/\.test$/, "", $1) {
			if ($1 in tests) print $1
			for (i = 1; i <= NF; i++) if ($i in code) print $1
		}
	' | sort -u | paste -sd' ' -
}
