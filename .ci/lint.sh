# The stage lint of .ci/run. Files are selected by their extension, so a new file needs no entry.

GOLANGCI=github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.16.0
ACTIONLINT=github.com/rhysd/actionlint/cmd/actionlint@v1.7.12

# The files that the console embeds, as paths in their npm packages.
VENDORED=(htmx.org/dist/htmx.min.js idiomorph/dist/idiomorph.min.js uplot/dist/uPlot.iife.min.js uplot/dist/uPlot.min.css)
VENDOR_DIR=internal/web/console/assets/vendor

stage_lint() {
	together lint_go lint_others
}

lint_others() {
	run .ci/install python js frameworks site traces
	lint_python
	lint_javascript
	lint_packaging
}

# Usage: on_files PATHSPEC... -- COMMAND...
# Runs a command on the matching files that git does not ignore. Stored data cannot change, so it is left out.
on_files() {
	local specs=() files=() file
	while [[ $1 != -- ]]; do
		specs+=("$1")
		shift
	done
	shift

	while IFS= read -r -d '' file; do
		[[ ! -f $file ]] || files+=("$file")
	done < <(git ls-files -z --cached --others --exclude-standard -- "${specs[@]}" ':!testdata/stored')

	if ((${#files[@]} == 0)); then
		echo "git lists no file for ${specs[*]}"
		return 1
	fi
	run "$@" "${files[@]}"
}

lint_go() {
	export GOGC=400
	for module in . examples/embed internal/test/peerbench; do
		run go -C $module vet -tags "$ALL_TAGS" ./...
		run go -C $module fix -diff -tags "$ALL_TAGS" ./... # check each fix that you apply: it may change behavior
		run go -C $module run $GOLANGCI run ./...
	done
	run go vet ./testdata/sdk/go # ./... leaves out testdata
}

lint_python() {
	local tools=.ci/python/venv/bin
	on_files '*.py' .ci/install -- $tools/ruff check --no-cache --config .ci/ruff.toml
	on_files '*.py' .ci/install -- $tools/ruff format --no-cache --config .ci/ruff.toml --check
	on_files '*.py' -- $tools/ruff check --no-cache --isolated --select E501 --line-length 160 # also the unformatted scripts

	# Each group has its own libraries, or repeats a module name of another. The SDK's own tests need no types.
	local mypy=(env MYPYPATH=sdk/python "$tools/mypy" --cache-dir /dev/null)
	local adapters=(sdk/python/postrider/{pydantic_ai,openai_agents}.py sdk/python/postrider/_adapters/{pydantic_ai,openai_agents})
	adapters+=('testdata/frameworks/*_app.py' 'testdata/mcp/*.py')
	local scripts=(testdata/{agents,clients,consumer,openapi,tinymodel}'/*.py' 'internal/test/peerbench/*.py' testdata/home/run_hass.py)
	local chat='examples/chat/*.py' feed='examples/feed/*.py' home='examples/home/*.py' packaging='packaging/*.py'
	local traces=({examples,testdata}'/traces/*.py')
	local others=("${adapters[@]}" "${scripts[@]}" "${traces[@]}" "$chat" "$feed" "$home" "$packaging")
	others+=(sdk/python/tests testdata/{chat,fleet,frameworks})

	on_files '*.py' .ci/install "${others[@]/#/:!}" -- "${mypy[@]}" --strict
	on_files "$home" -- "${mypy[@]}" --strict
	on_files "${adapters[@]}" -- "${mypy[@]}" --strict --python-executable .ci/frameworks/venv/bin/python
	on_files "$chat" -- "${mypy[@]}" --strict --python-executable .ci/frameworks/venv/bin/python
	on_files "${traces[@]}" -- "${mypy[@]}" --strict --python-executable .ci/traces/venv/bin/python
	on_files 'testdata/fleet/*.py' -- "${mypy[@]}" --strict --python-executable .ci/frameworks/venv/bin/python
	on_files "$packaging" -- "${mypy[@]}" --strict --python-executable .ci/site/venv/bin/python
	on_files "${scripts[@]}" -- "${mypy[@]}" --no-site-packages --ignore-missing-imports
	on_files "$feed" -- "${mypy[@]}"
}

lint_javascript() {
	local modules=.ci/js/node_modules
	local all=('*.js' '*.mjs' '*.cjs' ":!$VENDOR_DIR") browser=('examples/chat/*.js' 'internal/web/*.js' 'packaging/site/*.js')
	on_files "${all[@]}" -- $modules/.bin/eslint --config .ci/js/eslint.config.mjs --max-warnings 0

	# Generating the SDK's declarations also checks its types.
	run make sdk-types TYPES="$scratch/types"
	run diff -ru sdk/javascript/types "$scratch/types" || {
		echo 'the declarations are out of date; run make sdk-types'
		return 1
	}

	local tsc=("$modules/typescript-7/bin/tsc" --allowJs --checkJs --noEmit --strict --skipLibCheck --target esnext)
	local node=(--lib esnext --module nodenext --typeRoots "$modules/@types" --types node)
	on_files "${all[@]}" "${browser[@]/#/:!}" :!{sdk,testdata/frameworks,.ci/js} -- \
		"${tsc[@]}" "${node[@]}" sdk/javascript/test/inference.ts
	run "${tsc[@]}" "${node[@]}" internal/cli/starter/templates/agent.mjs .ci/mcp/loopback.cjs
	on_files "${browser[@]}" ":!$VENDOR_DIR" -- \
		"${tsc[@]}" --lib es2022,dom,dom.iterable --module preserve .ci/js/globals.d.ts

	create_vercel_project
	run "${tsc[@]}" "${node[@]}" "$scratch/postrider/lib/adapters/vercel.js" "$scratch"/*_app.mjs

	for file in "${VENDORED[@]}"; do
		run cmp "$modules/$file" "$VENDOR_DIR/${file##*/}"
	done
}

lint_packaging() {
	run go run $ACTIONLINT .github/workflows/*.yml
	run shellcheck --external-sources --check-sourced .ci/run
	on_files '*.sh' ':!.ci/*.sh' .ci/mosquitto/unstable packaging/deb ':!*.yaml' -- shellcheck
	run promtool check rules packaging/prometheus/alerts.yml
	run promtool test rules packaging/prometheus/alerts_test.yml
}
