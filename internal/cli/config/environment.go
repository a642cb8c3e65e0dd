package config

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/host/subprocess"
	"postrider/internal/systemd"
)

const envPrefix = "POSTRIDER_"

func variableFor(f *pflag.Flag) string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_"))
}

// environmentValue reads the variable of a flag.
func environmentValue(f *pflag.Flag) ([]string, error) {
	_, repeatable := f.Value.(pflag.SliceValue)
	return readVariable(f.Name, os.Getenv(variableFor(f)), repeatable)
}

// These pflag annotations mark the flags that a variable may set, and those that a variable has set.
const (
	hasVariable  = "postrider_variable"
	fromVariable = "postrider_from_variable"
)

// AllowVariables lets environment variables set the named flags; any other flag is read only from the command line. A
// variable reaches every command, so do not add one for a flag that filters a list, selects the objects of an action
// or discards work. TestOnlyDeclaredFlagsAreReadFromTheEnvironment.
func AllowVariables(flags *pflag.FlagSet, names ...string) {
	for _, name := range names {
		annotate(flags.Lookup(name), hasVariable, "yes")
	}
}

// IgnoreVariables undoes AllowVariables for the running command. Call it before ApplyEnvironment.
func IgnoreVariables(c *cobra.Command, names ...string) {
	for _, name := range names {
		delete(c.Flag(name).Annotations, hasVariable)
	}
}

// WithoutVariable returns those of c's own flags that are read only from the command line.
func WithoutVariable(c *cobra.Command) (names []string) {
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if f.Annotations[hasVariable] == nil && f.Name != "help" {
			names = append(names, f.Name)
		}
	})
	return names
}

func annotate(f *pflag.Flag, key, value string) {
	if f.Annotations == nil {
		f.Annotations = map[string][]string{}
	}
	f.Annotations[key] = []string{value}
}

// ApplyEnvironment sets each flag that is not on the command line from its variable, if it has one. The patterns of
// --approve add to those of its variable, so that no flag removes an approval.
func ApplyEnvironment(c *cobra.Command) (err error) {
	c.Flags().VisitAll(func(f *pflag.Flag) {
		replaced := f.Changed && f.Name != "approve"
		if err != nil || replaced || f.Annotations[hasVariable] == nil {
			return
		}

		if invalid := applyVariable(c.Flags(), f); invalid != nil {
			err = cmdkit.Usagef("environment variable %s: %w", variableFor(f), invalid)
		}
	})
	return err
}

func applyVariable(flags *pflag.FlagSet, f *pflag.Flag) error {
	values, err := environmentValue(f)
	if err != nil {
		return err
	}

	// The node would start on an empty database, beside the one that it created before it trimmed this variable.
	if text := os.Getenv(variableFor(f)); f.Name == "db" && !slices.Contains(values, text) && cmdkit.Exists(text) {
		return fmt.Errorf("the database %q has quotes or white space in its name, which a variable loses; "+
			"rename it and the files beside it, or give it with --db", text)
	}

	for _, value := range values {
		if err := flags.Set(f.Name, value); err != nil {
			return ValueError(err)
		}
		annotate(f, fromVariable, "yes")
	}
	return nil
}

// checkEnvironment warns about a service's variables that are probably mistakes. A misspelled POSTRIDER_APPROVE is an error,
// because it would turn approvals off. Under systemd, so is any name that resembles one of c's variables.
func checkEnvironment(c *cobra.Command, log *slog.Logger) error {
	for _, name := range WithoutVariable(c) {
		if f := c.Flag(name); os.Getenv(variableFor(f)) != "" {
			log.Warn("an environment variable is ignored, because its flag discards inputs", "variable", variableFor(f),
				"hint", "give --"+name+" on the command line")
		}
	}
	warnOfDoubtfulValues(c.Flags(), log)

	known := map[string]bool{subprocess.SDKCacheVariable: true}
	for _, name := range []string{"DIR", "KEEP", "SAME_DISK"} { // the packaged backup unit shares the node's settings
		known[envPrefix+"BACKUP_"+name] = true
	}
	for queue := []*cobra.Command{c.Root()}; len(queue) > 0; queue = append(queue[1:], queue[0].Commands()...) {
		queue[0].LocalFlags().VisitAll(func(f *pflag.Flag) { known[variableFor(f)] = true })
	}
	for _, entry := range os.Environ() {
		name, value, _ := strings.Cut(entry, "=")
		if value == "" || known[name] {
			continue
		}
		if c.Flag("approve") != nil && resemblesApprove(name) {
			return misspelled(name, envPrefix+"APPROVE")
		}
		if !strings.HasPrefix(name, envPrefix) {
			continue
		}

		switch similar := strings.Join(similarVariables(c, name), " or "); {
		case similar == "":
			log.Warn("an environment variable matches no flag", "variable", name)
		case systemd.Supervised():
			return misspelled(name, similar)
		default:
			log.Warn("an environment variable matches no flag", "variable", name, "hint", "did you mean "+similar+"?")
		}
	}
	return nil
}

// filterFlags start with a topic filter. A filter may contain any text, so a mistyped one just matches nothing.
var filterFlags = []string{"subscribe", "ignore", "latest", "max-age"}

// strayText matches quotes and white space around such a filter, and a bracket or a flag before it.
var strayText = regexp.MustCompile(`^(["'“‘\[\s]|--)|["'\s](=[^=]*)?$`)

// warnOfDoubtfulValues logs the values that may not mean what they were taken for.
func warnOfDoubtfulValues(flags *pflag.FlagSet, log *slog.Logger) {
	flags.Visit(func(f *pflag.Flag) {
		if f.Annotations[fromVariable] == nil {
			return
		}

		values, _ := environmentValue(f) // ApplyEnvironment has reported any error
		text := strings.Join(values, "\n")
		if strings.Contains(text, "# ") {
			log.Warn("a variable seems to include a comment; put comments on lines of their own", "variable", variableFor(f))
		}
		if takesSpecs(f.Name) && foldedSpec.MatchString(text) {
			log.Warn("a line seems to have several values, but is read as one; in YAML, write | instead of >",
				"variable", variableFor(f))
		}
		if identifiesPeers(f.Name) && trim(text) != text {
			log.Warn("a variable keeps its quotes or white space, because peers may know it in that form",
				"variable", variableFor(f))
		}
	})

	for _, name := range filterFlags {
		values, _ := flags.GetStringArray(name) // not every command has the flag
		for _, value := range values {
			if strayText.MatchString(value) {
				log.Warn("a topic filter includes quotes, brackets or white space, so it matches only topics that have them too",
					"flag", name, "value", value)
			}
		}
	}
}

func misspelled(name, similar string) error {
	return cmdkit.WithHint(cmdkit.Usagef("environment variable %s matches no flag", name), "did you mean %s?", similar)
}

// resemblesApprove reports whether name is within two edits of POSTRIDER_APPROVE or POSTRIDER_APPROVAL, in any case, or
// merely continues the former, as POSTRIDER_APPROVE_TOOLS does.
func resemblesApprove(name string) bool {
	if strings.HasPrefix(strings.ToUpper(name), envPrefix+"APPROVE_") {
		return true
	}

	candidates := &cobra.Command{SuggestionsMinimumDistance: 2}
	for _, word := range []string{"APPROVE", "APPROVAL"} {
		candidates.AddCommand(&cobra.Command{Use: envPrefix + word, Run: func(*cobra.Command, []string) {}})
	}
	return len(name) > len(envPrefix+"APP") && len(candidates.SuggestionsFor(name)) > 0 // cobra also suggests for any prefix
}

// similarVariables returns the variables of c that name may be a misspelling of. It uses cobra's suggestions for commands.
func similarVariables(c *cobra.Command, name string) []string {
	const short = len(envPrefix) + 4
	candidates := &cobra.Command{SuggestionsMinimumDistance: 2}
	if len(name) <= short {
		candidates.SuggestionsMinimumDistance = 1
	}
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Annotations[hasVariable] != nil {
			candidates.AddCommand(&cobra.Command{Use: variableFor(f), Run: func(*cobra.Command, []string) {}})
		}
	})
	return candidates.SuggestionsFor(name)
}

// OnCommandLine reports whether a flag was set on the command line, not by the environment.
func OnCommandLine(c *cobra.Command, flag string) bool {
	return c.Flags().Changed(flag) && c.Flag(flag).Annotations[fromVariable] == nil
}

// ValueError returns the reason why pflag rejected a value, without pflag's own wording.
func ValueError(err error) error {
	bad, ok := errors.AsType[*pflag.InvalidValueError](err)
	switch {
	case !ok:
		return err
	case bad.GetFlag().Value.Type() == "bool":
		return fmt.Errorf("%q is not true or false", bad.GetValue())
	}
	return bad.Unwrap()
}
