package record

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// Partitions is the number of partitions that a tenant's runs are spread over. Consumers scale out by partition.
const Partitions = 16

// Partition returns the partition of a run: the 32-bit FNV-1a hash of the tenant, a zero byte and the run, modulo 16.
// The partition appears in the run's topics, so this function must never change.
func Partition(tenant, run string) int {
	const offset, prime = 2166136261, 16777619
	h := uint32(offset)
	for i := range len(tenant) {
		h = (h ^ uint32(tenant[i])) * prime
	}
	h *= prime // the zero byte
	for i := range len(run) {
		h = (h ^ uint32(run[i])) * prime
	}
	return int(h % Partitions)
}

// CheckPartitions validates a selection of partitions. Nil selects all of them; an empty list is an error.
func CheckPartitions(partitions []int) error {
	if partitions != nil && len(partitions) == 0 {
		return errors.New("no partitions selected")
	}
	for _, p := range partitions {
		if p < 0 || p >= Partitions {
			return fmt.Errorf("partition %d is not in 0-%d", p, Partitions-1)
		}
	}
	return nil
}

// ParsePartitions parses a list such as "0-3,7" and returns the partitions in ascending order, without duplicates.
func ParsePartitions(s string) ([]int, error) {
	var has [Partitions]bool
	for item := range strings.SplitSeq(s, ",") {
		item = strings.TrimSpace(item)
		first, last, isRange := strings.Cut(item, "-")
		lo, err := parsePartition(strings.TrimSpace(first))
		hi := lo
		if err == nil && isRange {
			hi, err = parsePartition(strings.TrimSpace(last))
		}
		if err != nil {
			return nil, fmt.Errorf("partitions %.40q: %w", s, err)
		}
		if lo > hi {
			return nil, fmt.Errorf("partitions %.40q: range %q must be ascending", s, item)
		}

		for p := lo; p <= hi; p++ {
			has[p] = true
		}
	}

	var parts []int
	for p, ok := range has {
		if ok {
			parts = append(parts, p)
		}
	}

	return parts, nil
}

func parsePartition(s string) (int, error) {
	if s == "" {
		return 0, errors.New("a number is missing")
	}

	n, err := strconv.ParseUint(s, 10, 31)
	if err != nil && !errors.Is(err, strconv.ErrRange) {
		return 0, fmt.Errorf("%.20q is not a number", s)
	}
	if err != nil || n >= Partitions {
		return 0, fmt.Errorf("%.20s is not in 0-%d", s, Partitions-1)
	}
	return int(n), nil
}
