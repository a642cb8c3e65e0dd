//go:build !race

package executor

const raceDivisor = 1
