# The rules of .ci/run --since, which CONTRIBUTING.md shows as a table.

# A path gets the stages of every row whose pattern it matches, and all stages if it matches none.
RULES='^(sdk|internal/(host|replay|test/sdktest))/   sdk-binary interpreters frameworks mcp
^internal/web/                                       browser schemathesis
^internal/cli/                                       recipes guides
^packaging/                                          platforms dist
^packaging/site/                                     site browser
^(docs|examples|sdk)/                                site recipes guides
^(README|CHANGELOG|CONTRIBUTING)\.md$                site recipes guides
^examples/|^docs/(.*/)?(postgres|upgrading|brokers)  faults
^docs/(frameworks|streaming)\.md$                    frameworks
^docs/unattended\.md$                                sdk-binary
^internal/test/e2e/                                  guides schemathesis faults measuring
^internal/test/(bintest|released)/                   full
\.go$|(^|/)schema\.sql$|^internal/sqlite/node\.sql$  full-size race-rest faults measuring'

# The Go packages for the stages full-size and race-rest. If it is empty, they test all.
affected=

# Selects the stages for the differences between a revision and the working tree. A moved file counts in both places.
select_changed() {
	local base paths path pattern stages matched all_packages=
	base=$(git rev-parse --verify --quiet "$1^{commit}") || refuse "--since: \"$1\" is not a commit of this repository"
	paths=$({ git diff -z --name-only --no-renames "$base" -- && git ls-files -z --others --exclude-standard; } | tr '\0' '\n')
	[[ $paths ]] || return 0

	# A stage that the user has named is not narrowed.
	[[ ! $selected =~ full-size|race-rest ]] || all_packages=1

	while IFS= read -r path; do
		matched=
		while read -r pattern stages; do
			[[ ! $path =~ $pattern ]] || matched+=" $stages "
		done <<<"$RULES"

		if [[ -z $matched || $matched == *' full '* ]]; then
			echo "$path has changed, which needs the full tier."
			select_stages full
			return
		fi
		# shellcheck disable=SC2086 # a list of names
		select_stages $matched
	done <<<"$paths"

	if [[ $selected == *full-size* && -z $all_packages ]]; then
		affected=$(affected_packages "$paths")
	fi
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
