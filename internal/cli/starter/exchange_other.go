//go:build !linux

package starter

// exchange swaps two directories.
func exchange(a, b string) error { return exchangeInSteps(a, b) }
