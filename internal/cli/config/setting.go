package config

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"postrider/internal/cli/cmdkit"
)

// Command is a set of the commands that take settings.
type Command uint

// The commands that take settings.
const (
	Serve Command = 1 << iota
	Dev
	Doctor
	Relay
	Fold
	Bench
	Restore
	Replay

	nodes    = Serve | Dev | Doctor
	relays   = nodes | Relay
	services = relays | Fold

	// clients are the commands that connect to --broker.
	clients = services&^Dev | Bench | Restore
)

// setting declares a flag.
type setting struct {
	name string
	in   Command
	env  bool // an environment variable may set the flag; see AllowVariables

	help   string             // has the value's placeholder in backquotes
	helpIn map[Command]string // replaces help for single commands
	brief  string             // if set, the help lists the flag among the common ones, with this text
	rareIn Command            // the commands that do not count it as common

	// value points to the variable that receives the flag, and holds the default. A *[]string makes the flag repeatable.
	value any
	parse func(string) error // checks each given value, and stores it if it needs a conversion

	choices   []string
	min, max  int64  // the range of a number; a max of 0 means none
	zeroIsOff bool   // 0 is allowed although it is below min
	with      string // a flag that must be given if and only if this one is
	needs     string // a flag without which this one has no effect
	relay     bool   // the flag configures the relay, so --no-relay excludes it
}

// Durations for min and max.
const (
	millisecond = int64(time.Millisecond)
	minute      = int64(time.Minute)
)

// define adds the setting's flag and its completion to c.
func (d setting) define(c *cobra.Command, command Command) {
	flags, help := c.Flags(), cmp.Or(d.helpIn[command], d.help)
	switch p := d.value.(type) {
	case *string:
		flags.StringVar(p, d.name, *p, help)
	case *[]string:
		flags.StringArrayVar(p, d.name, *p, help+"; may be repeated")
	case *bool:
		flags.BoolVar(p, d.name, *p, help)
	case *int:
		flags.IntVar(p, d.name, *p, help)
	case *int64:
		flags.Int64Var(p, d.name, *p, help)
	case *time.Duration:
		flags.DurationVar(p, d.name, *p, help)
	}

	if d.brief != "" && command&services&^d.rareIn != 0 {
		annotate(flags.Lookup(d.name), BriefAnnotation, d.brief)
	}
	if d.env {
		AllowVariables(flags, d.name)
	}
	if d.choices != nil { // this fails only if the flag does not exist
		_ = c.RegisterFlagCompletionFunc(d.name, cobra.FixedCompletions(d.choices, cobra.ShellCompDirectiveNoFileComp))
	}
}

// read checks and parses the values that f was given.
func (d setting) read(f *pflag.Flag) error {
	if v, ok := f.Value.(*numberValue); ok {
		switch n, _ := v.parse(v.Value.String()); {
		case n < d.min && (n != 0 || !d.zeroIsOff):
			return cmdkit.Usagef("--%s: %s is below the minimum of %s", d.name, v, v.format(d.min))
		case n > d.max && d.max != 0:
			return cmdkit.Usagef("--%s: %s is above the maximum of %s", d.name, v, v.format(d.max))
		}
	}
	if d.choices != nil && !slices.Contains(d.choices, f.Value.String()) {
		return cmdkit.Usagef("--%s: %q is not %s", d.name, f.Value, strings.Join(d.choices, " or "))
	}
	if d.parse == nil {
		return nil
	}

	for _, value := range valuesOf(f) {
		if err := d.parse(value); err != nil {
			return FlagError(d.name, err)
		}
	}
	return nil
}

func valuesOf(f *pflag.Flag) []string {
	if list, ok := f.Value.(pflag.SliceValue); ok {
		return list.GetSlice()
	}
	return []string{f.Value.String()}
}

// FlagError turns the error of a flag's parser into a usage error that names the flag.
func FlagError(name string, err error) error {
	switch {
	case errors.Is(err, errEmpty):
		return cmdkit.Usagef("--%s %w", name, err)
	case strings.HasPrefix(err.Error(), name+" "):
		return cmdkit.Usagef("--%w", err)
	}
	return cmdkit.Usagef("--%s: %w", name, err)
}
