# Reads the benchmarks' output, then docs/performance.md, and prints that page's table with the new results. The targets are
# defined only in that table. A missed target is reported; one that was not measured is a failure.
FILENAME != "docs/performance.md" {
	print
	fflush()
	failed = failed || /^(--- )?FAIL/
	if (sub(/^BenchmarkBar/, "")) {
		sub(/-[0-9]+$/, "", $1)
		for (i = 4; i <= NF; i += 2) {
			value[$1, $i] = $(i - 1)
			if ($i ~ /^against-/) unit[$1] = substr($i, 9)
		}
	}
	next
}

/^## / { speed = $2 == "Benchmarks"; if (speed) print "" }

speed && /^\|/ {
	split($0, cell, / *\| */)
	name = cell[7]
	if (split(cell[4], bar, " ") < 2) { print; next } # ≥ or ≤, the limit, and its unit unless it is a ratio
	of = (3 in bar) ? bar[3] : "ratio"
	if ((name, of) in value) {
		v = value[name, of] + 0
		u = unit[name]
		measured = of == "ratio" ? sprintf("%.3f (%.2f to %.2f; %s : %s %s)", v, value[name, "ratio-min"], value[name, "ratio-max"],
			value[name, u], value[name, "against-" u], u) : sprintf("%.1f %s", v, of)
		if ((name, "inputs/s") in value) measured = measured sprintf(" at %d inputs/s, %d records/s", value[name, "inputs/s"], value[name, "records/s"])
		verdict = (bar[1] == "≥" ? v >= bar[2] + 0 : v <= bar[2] + 0) ? "met" : "**not met**"
		if ((name, "pace-kept") in value && value[name, "pace-kept"] < 0.95) verdict = "**not met**, and the steps fell behind"
	} else {
		measured = "–"
		verdict = "**not measured**"
		failed = 1
	}
	printf "| %s | %s | %s | %s | %s | %s |\n", cell[2], cell[3], cell[4], measured, verdict, name
}

END { exit failed }
