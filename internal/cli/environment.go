package cli

import (
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"postrider/internal/cli/cmdkit"
)

const envPrefix = "POSTRIDER_"

func variableFor(f *pflag.Flag) string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_"))
}

// environmentValue returns a variable without the carriage returns that an environment file saved on Windows leaves at the
// end of each line. It keeps one if a file has that name, because earlier versions created databases with such names.
func environmentValue(name string) string {
	value := os.Getenv(name)
	if strings.HasSuffix(value, "\r") {
		if _, err := os.Stat(value); err == nil {
			return value
		}
	}
	return strings.TrimRight(strings.ReplaceAll(value, "\r\n", "\n"), "\r")
}

// applyEnvironment sets each flag that is not on the command line from its environment variable.
func (a *app) applyEnvironment(c *cobra.Command) (err error) {
	c.Flags().VisitAll(func(f *pflag.Flag) {
		name := variableFor(f)
		value := environmentValue(name)
		if err != nil || f.Changed || value == "" || f.Name == "help" || slices.Contains(a.ignoredFlags, f.Name) ||
			slices.Contains(discardingFlags, f.Name) {
			return
		}
		values := []string{value}
		if _, repeated := f.Value.(pflag.SliceValue); repeated {
			values = strings.FieldsFunc(value, func(r rune) bool { return r == '\n' })
		}
		for _, v := range values {
			if invalid := c.Flags().Set(f.Name, v); invalid != nil {
				err = cmdkit.Usagef("environment variable %s: %w", name, valueError(invalid))
				return
			}
		}
		a.fromEnv = append(a.fromEnv, f.Name)
	})
	return err
}

// checkEnvironment warns about variables that are probably mistakes, because a misspelled POSTRIDER_APPROVE would turn approvals
// off. If strict is set, a name that resembles one of c's variables is an error.
func (a *app) checkEnvironment(c *cobra.Command, strict bool) error {
	a.warnOfDiscardingVariables(c.Flags())
	a.warnOfReplacedApprovals(c)

	known := map[string]bool{}
	for queue := []*cobra.Command{c.Root()}; len(queue) > 0; queue = append(queue[1:], queue[0].Commands()...) {
		queue[0].LocalFlags().VisitAll(func(f *pflag.Flag) { known[variableFor(f)] = true })
	}
	for _, entry := range os.Environ() {
		name, value, _ := strings.Cut(entry, "=")
		if !strings.HasPrefix(name, envPrefix) || value == "" {
			continue
		}
		if known[name] {
			if strings.Contains(value, "# ") {
				a.Log.Warn("a variable seems to include a comment; put comments on lines of their own", "variable", name)
			}
			continue
		}
		switch similar := strings.Join(similarVariables(c, name), " or "); {
		case similar == "":
			a.Log.Warn("an environment variable matches no flag", "variable", name)
		case strict:
			return cmdkit.WithHint(cmdkit.Usagef("environment variable %s matches no flag", name), "did you mean %s?",
				similar)
		default:
			a.Log.Warn("an environment variable matches no flag", "variable", name, "hint", "did you mean "+similar+"?")
		}
	}
	return nil
}

// warnOfReplacedApprovals logs the patterns of POSTRIDER_APPROVE that --approve has replaced, because a user who meant to
// add a pattern has turned the others off.
func (a *app) warnOfReplacedApprovals(c *cobra.Command) {
	given, err := c.Flags().GetStringArray("approve")
	if err != nil || !a.onCommandLine(c, "approve") {
		return
	}

	kept := patternsIn(strings.Join(given, " "))
	replaced := slices.DeleteFunc(patternsIn(environmentValue(envPrefix+"APPROVE")), func(pattern string) bool {
		return slices.Contains(kept, pattern)
	})
	if len(replaced) > 0 {
		a.Log.Warn("--approve replaces POSTRIDER_APPROVE, whose patterns do not apply",
			"patterns", strings.Join(replaced, ","), "hint", "list all patterns in one of the two")
	}
}

// similarVariables returns the variables of c that name may be a misspelling of. It uses cobra's suggestions for commands.
func similarVariables(c *cobra.Command, name string) []string {
	const short = len(envPrefix) + 4
	candidates := &cobra.Command{SuggestionsMinimumDistance: 2}
	if len(name) <= short {
		candidates.SuggestionsMinimumDistance = 1
	}
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if !slices.Contains(discardingFlags, f.Name) {
			candidates.AddCommand(&cobra.Command{Use: variableFor(f), Run: func(*cobra.Command, []string) {}})
		}
	})
	return candidates.SuggestionsFor(name)
}

// onCommandLine reports whether a flag was set on the command line, not by the environment.
func (a *app) onCommandLine(c *cobra.Command, flag string) bool {
	return c.Flags().Changed(flag) && !slices.Contains(a.fromEnv, flag)
}
