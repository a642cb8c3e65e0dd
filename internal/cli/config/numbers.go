package config

import (
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"postrider/internal/units"
)

// numberValue wraps pflag's value of a duration or integer flag, so that package units parses and formats it.
type numberValue struct {
	pflag.Value
	parse  func(string) (int64, error)
	format func(int64) string
}

func (v *numberValue) Set(s string) error {
	n, err := v.parse(s)
	switch {
	case err != nil:
		return err
	case v.Type() == "duration":
		return v.Value.Set(time.Duration(n).String())
	case v.Type() == "int" && int64(int(n)) != n: // pflag would truncate it on a 32-bit machine
		return fmt.Errorf("%q is out of range", s)
	}
	return v.Value.Set(strconv.FormatInt(n, 10))
}

func (v *numberValue) String() string { return v.readable(v.Value.String()) }

// readable reformats a value that pflag has formatted. Zero is always "0", which help does not show as a default.
func (v *numberValue) readable(s string) string {
	n, err := v.parse(s)
	switch {
	case err != nil:
		return s
	case n == 0:
		return "0"
	}
	return v.format(n)
}

// AcceptUnits gives every duration and integer flag of c a numberValue. An integer flag is a size if its
// help calls the value BYTES. Commands therefore define flags with pflag's usual functions.
func AcceptUnits(c *cobra.Command) {
	wrap := func(f *pflag.Flag) {
		v := &numberValue{Value: f.Value}
		switch placeholder, _ := pflag.UnquoteUsage(f); {
		case f.Value.Type() == "duration":
			v.parse = func(s string) (int64, error) { d, err := units.ParseDuration(s); return int64(d), err }
			v.format = func(n int64) string { return units.FormatDuration(time.Duration(n)) }
		case f.Value.Type() != "int" && f.Value.Type() != "int64":
			return
		case placeholder == "BYTES":
			v.parse, v.format = units.ParseSize, units.FormatSize
		default:
			v.parse, v.format = units.ParseInt, func(n int64) string { return strconv.FormatInt(n, 10) }
		}
		f.Value, f.DefValue = v, v.readable(f.DefValue)
	}
	c.Flags().VisitAll(wrap)
	c.PersistentFlags().VisitAll(wrap)
}
