# Usage: awk -v all=0|1 -f bench-report.awk OUTPUT docs/reference/performance.md docs/internals/benchmarks.md TARGETS
#
# Reads the benchmarks' output, and rewrites the results in the tables of both pages. The first page has absolute figures,
# which the second does not repeat. The file TARGETS has the targets of the benchmarks without a row on the second page.
# A missed target is listed, but is not a failure. A row without a new result is left as it is, unless the variable all is 1:
# then it is marked as not measured. That is a failure, and so is a target without a result.
FILENAME == ARGV[4] {
	of = NF == 4 ? $4 : "ratio"
	if (/^#/) next
	if (($1, of) in value) {
		if (misses(value[$1, of], $2, $3)) missed = missed " " $1
	} else if (all) {
		print "not measured: " $1
		failed = 1
	}
	next
}

FILENAME != ARGV[2] && FILENAME != ARGV[3] {
	print
	fflush()
	failed = failed || /^(--- )?FAIL/
	if (sub(/^BenchmarkReport/, "")) {
		measured = 1
		sub(/-[0-9]+$/, "", $1)
		for (i = 4; i <= NF; i += 2) {
			value[$1, $i] = $(i - 1)
			if ($i ~ /^against-/) unit[$1] = substr($i, 9)
		}
	}
	next
}

# rounded writes v with two significant digits, as in 0.050, 1.0 or 28,000.
function rounded(v,    parts) {
	v = sprintf("%.1e", v)
	split(v, parts, "e")
	if (parts[2] + 0 < 1) return sprintf("%." (1 - parts[2]) "f", v)

	v = sprintf("%.0f", v)
	while (match(v, /[0-9][0-9][0-9][0-9](,|$)/)) v = substr(v, 1, RSTART) "," substr(v, RSTART + 1)
	return v
}

# result formats a cell of the second page.
function result(name,    text, u) {
	u = unit[name]
	if (value[name, "ratio-min"] != value[name, "ratio-max"]) {
		text = rounded(value[name, "ratio-min"]) " to " rounded(value[name, "ratio-max"]) "; "
	}
	text = text ((name in onFirstPage) ? "baseline:" : rounded(value[name, u]) " :")
	text = text " " rounded(value[name, "against-" u]) " " u
	if ((name, "peer-CPU-ms") in value) {
		text = text "; " rounded(value[name, "CPU-ms"]) " : " rounded(value[name, "peer-CPU-ms"]) " CPU-ms"
	}
	return rounded(value[name, "ratio"]) " (" text ")"
}

function misses(v, relation, limit) {
	return limit != "" && (relation == "≥" ? v + 0 < limit + 0 : v + 0 > limit + 0)
}

function setCell(column, text,    i) {
	cell[column] = text
	$0 = "|"
	for (i = 2; i < cells; i++) $0 = $0 " " cell[i] " |"
	rows = rows "\n" $0
}

function notMeasured(column) {
	if (!all) return
	setCell(column, "not measured")
	failed = 1
}

/^#/ { section = $0 }

{
	isRow = /^\| / && !/^\| Measurement /
	cells = split($0, cell, / *\| */)
	name = cell[cells - 1]
}

# | Measurement | Result | Unit | Benchmark |
isRow && section == "## Figures" {
	onFirstPage[name] = 1
	if ((name, cell[4]) in value) setCell(3, rounded(value[name, cell[4]]))
	else notMeasured(3)
}

# | Measurement | Baseline | Target | Result | Benchmark |
isRow && section == "## Results" {
	split(cell[4], target, " ") # a dash, or else ≥ or ≤ and the limit
	if ((name, "ratio") in value) {
		miss = misses(value[name, "ratio"], target[1], target[2]) # rounding could hide it
		setCell(5, result(name) (miss ? "; **missed**" : ""))
		if (miss) missed = missed " " name
	} else {
		notMeasured(5)
	}
}

{ pages[FILENAME] = pages[FILENAME] $0 "\n" }

END {
	for (page in pages) printf "%s", pages[page] > page
	print (rows == "" ? "no row was measured" : rows)
	if (missed != "") print "\nmissed targets:" missed
	exit failed || !measured
}
