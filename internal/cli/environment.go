package cli

import (
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

const envPrefix = "POSTRIDER_"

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
		name := envPrefix + strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_"))
		value := environmentValue(name)
		if err != nil || f.Changed || value == "" || f.Name == "help" || slices.Contains(a.ignoredFlags, f.Name) {
			return
		}
		values := []string{value}
		if _, repeated := f.Value.(pflag.SliceValue); repeated {
			values = strings.FieldsFunc(value, func(r rune) bool { return r == '\n' })
		}
		for _, v := range values {
			if invalid := c.Flags().Set(f.Name, v); invalid != nil {
				err = usagef("environment variable %s: %w", name, valueError(invalid))
				return
			}
		}
		a.fromEnv = append(a.fromEnv, f.Name)
	})
	return err
}

// onCommandLine reports whether a flag was set on the command line, not by the environment.
func (a *app) onCommandLine(c *cobra.Command, flag string) bool {
	return c.Flags().Changed(flag) && !slices.Contains(a.fromEnv, flag)
}
