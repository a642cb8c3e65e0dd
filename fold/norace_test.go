//go:build !race

package fold

const quickChecks = "25"
