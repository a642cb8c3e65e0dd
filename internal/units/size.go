package units

import (
	"fmt"
	"math/big"
	"regexp"
	"strconv"
	"strings"
)

// sizeUnits lists the units of a size, from the largest to the smallest.
var sizeUnits = []struct {
	name  string
	bytes int64
}{
	{"TiB", 1 << 40}, {"TB", 1e12}, {"GiB", 1 << 30}, {"GB", 1e9}, {"MiB", 1 << 20}, {"MB", 1e6}, {"KiB", 1 << 10}, {"kB", 1e3}, {"B", 1},
}

// sizeForm matches a size. Its groups are the number and the unit, which may be empty.
var sizeForm = regexp.MustCompile(`^([+-]?` + decimal + `)\pZ*([A-Za-z]*)$`)

// ParseSize parses a number of bytes such as 4096, 500MB, 256MiB or "1.5 GB". Units are decimal (kB, MB, GB, TB) or binary
// (KiB, MiB, GiB, TiB, also without the B), in either case. A unit such as M is refused, because it is binary in Docker and
// decimal in Kubernetes. A fraction of a byte is rounded away from zero, because 0 often turns a limit off.
func ParseSize(s string) (int64, error) {
	if n, err := ParseInt(s); err == nil {
		return n, nil
	}

	bad := func(cause string) (int64, error) {
		return 0, invalid("a size such as 256MiB or 500MB", s, cause)
	}
	if strings.Contains(s, ",") {
		return bad(hasComma)
	}

	m := sizeForm.FindStringSubmatch(strings.TrimSpace(s))
	if m == nil {
		return bad("")
	}
	number, unit := m[1], strings.ToUpper(m[2])
	factor := unitBytes(unit)
	switch {
	case factor == 1 && strings.Contains(number, "."): // 1.000 means a thousand in many countries
		return bad("a number of bytes with a decimal point; add a unit, or leave out thousands separators")
	case factor == 0 && unitBytes(unit+"IB") != 0:
		return bad(fmt.Sprintf("which is ambiguous; write %siB for powers of 1024, or %[1]sB for powers of 1000", unit))
	case factor == 0:
		return bad("which has an unknown unit; use kB, MB, GB, TB, KiB, MiB, GiB or TiB")
	}

	size, ok := new(big.Rat).SetString(number)
	if !ok {
		return bad("")
	}
	size.Mul(size, big.NewRat(factor, 1))
	n, fraction := new(big.Int).QuoRem(size.Num(), size.Denom(), new(big.Int))
	if n.Add(n, big.NewInt(int64(fraction.Sign()))); !n.IsInt64() {
		return bad("which is too large")
	}
	return n.Int64(), nil
}

var percentForm = regexp.MustCompile(`^(` + decimal + `)\pZ*%$`)

// ParseShare parses a size, or a percentage such as 50%. At least one of the results is 0.
func ParseShare(s string) (bytes int64, percent float64, err error) {
	if !strings.Contains(s, "%") {
		bytes, err = ParseSize(s)
		return bytes, 0, err
	}

	if m := percentForm.FindStringSubmatch(strings.TrimSpace(s)); m != nil {
		if percent, err = strconv.ParseFloat(m[1], 64); err == nil && percent <= 100 {
			return 0, percent, nil
		}
	}
	return 0, 0, invalid("a percentage of at most 100, such as 20% or 12.5%", s, "")
}

// unitBytes returns the size of a unit that is given in upper case, or 0 if it is unknown.
func unitBytes(unit string) int64 {
	if unit == "" || strings.HasSuffix(unit, "I") {
		unit += "B"
	}
	for _, u := range sizeUnits {
		if strings.EqualFold(u.name, unit) {
			return u.bytes
		}
	}
	return 0
}

// FormatSize returns n in the largest unit that divides it, such as 256MiB, in a form that ParseSize accepts.
func FormatSize(n int64) string {
	for _, u := range sizeUnits {
		if n != 0 && n%u.bytes == 0 && u.bytes > 1 {
			return strconv.FormatInt(n/u.bytes, 10) + u.name
		}
	}
	return strconv.FormatInt(n, 10)
}
