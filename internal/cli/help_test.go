package cli

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// helpOf returns the output of --help for a command such as "runs tail", and the command itself.
func helpOf(t *testing.T, command string) (string, *cobra.Command) {
	t.Helper()
	var out bytes.Buffer
	_, root, _ := tree(&out)
	root.SetArgs(append(strings.Fields(command), "--help"))
	c, err := root.ExecuteContextC(t.Context())
	if err != nil {
		t.Fatalf("%s --help: %v", command, err)
	}
	return out.String(), c
}

// commandPaths returns every command without the program name. The root command is "".
func commandPaths(c *cobra.Command) []string {
	paths := []string{strings.TrimSpace(strings.TrimPrefix(c.CommandPath(), "postrider"))}
	for _, sub := range c.Commands() {
		paths = append(paths, commandPaths(sub)...)
	}
	return paths
}

var helpEntry = regexp.MustCompile(`^  (?:-\w, |    )?((?:--)?[a-z][\w-]*) `)

// helpSections parses a help text from its "Usage:" line on. It returns the headings in order and, for each command or flag,
// the headings under which it is listed.
func helpSections(help string) (headings []string, listedUnder map[string][]string) {
	listedUnder = map[string][]string{}
	_, usage, _ := strings.Cut(help, "\nUsage:\n")
	for section := range strings.SplitSeq(usage, "\n\n") {
		heading, body, ok := strings.Cut(section, ":\n")
		if !ok || heading == "Examples" {
			continue
		}
		headings = append(headings, heading)
		for line := range strings.Lines(body) {
			if m := helpEntry.FindStringSubmatch(line); m != nil {
				listedUnder[m[1]] = append(listedUnder[m[1]], heading)
			}
		}
	}
	return headings, listedUnder
}

func TestEveryTopLevelCommandHasAGroup(t *testing.T) {
	help, root := helpOf(t, "")
	headings, listedUnder := helpSections(help)
	want := []string{"Get started", "Run a node", "Work with runs", "Consume events", "Maintain a database", "Other", "Flags"}
	if !slices.Equal(headings, want) {
		t.Errorf("headings are %q, want %q", headings, want)
	}
	for _, c := range root.Commands() {
		if c.GroupID == "" || len(listedUnder[c.Name()]) != 1 {
			t.Errorf("%s has group %q and is listed under %q", c.Name(), c.GroupID, listedUnder[c.Name()])
		}
	}
}

// Help lists a flag that has no group under "Flags", so that heading must not appear for these commands.
func TestEveryFlagOfLongRunningCommandsHasAGroup(t *testing.T) {
	node := []string{"Node and agents", "Steps and retries", "Tools and calls", "Broker", "Device broker", "MQTT inputs and routing", "HTTP", "Retention", "Limits", "Global flags"}
	for command, want := range map[string][]string{
		"serve":  node,
		"dev":    node,
		"doctor": node,
		"relay":  {"Node and agents", "Broker", "Device broker", "MQTT inputs and routing", "HTTP", "Global flags"},
		"fold":   {"Commands", "Fold", "Broker", "HTTP", "Global flags"},
	} {
		help, _ := helpOf(t, command)
		headings, listedUnder := helpSections(help)
		if !slices.Equal(headings, want) {
			t.Errorf("%s: headings are %q, want %q", command, headings, want)
		}
		for flag, under := range listedUnder {
			if slices.Contains(under, "Flags") {
				t.Errorf("%s %s has no group", command, flag)
			}
		}
	}
}

func TestHelpListsEveryFlagAndSubcommandOnce(t *testing.T) {
	for _, command := range commandPaths(Commands()) {
		help, c := helpOf(t, command)
		_, listedUnder := helpSections(help)
		var names []string
		c.Flags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden {
				names = append(names, "--"+f.Name)
			}
		})
		for _, sub := range c.Commands() {
			names = append(names, sub.Name())
		}
		for _, name := range names {
			if len(listedUnder[name]) != 1 {
				t.Errorf("%s: %s is listed under %q", c.CommandPath(), name, listedUnder[name])
			}
		}
	}
}

func TestUsageFitsIn120Columns(t *testing.T) {
	for _, command := range commandPaths(Commands()) {
		_, c := helpOf(t, command)
		checkWidth(t, c, c.UsageString())
	}
}

// Long texts are printed as written, so they must be wrapped in the source.
func TestLongTextsFitIn120Columns(t *testing.T) {
	for _, command := range commandPaths(Commands()) {
		_, c := helpOf(t, command)
		checkWidth(t, c, c.Long)
	}
}

func checkWidth(t *testing.T, c *cobra.Command, text string) {
	t.Helper()
	for line := range strings.SplitSeq(text, "\n") {
		if n := utf8.RuneCountInString(line); n > 120 {
			t.Errorf("%s: line has %d columns: %s", c.CommandPath(), n, line)
		}
	}
}

// docs/reference/cli.md is generated from the help, so the help must be the same everywhere.
func TestHelpDoesNotDependOnTheEnvironment(t *testing.T) {
	want := map[string]string{}
	for _, command := range commandPaths(Commands()) {
		want[command], _ = helpOf(t, command)
	}
	t.Setenv("COLUMNS", "40")
	t.Setenv("TERM", "dumb")
	t.Setenv("POSTRIDER_DB", "other.db")
	t.Setenv("POSTRIDER_WORKERS", "3")
	for command := range want {
		if got, _ := helpOf(t, command); got != want[command] {
			t.Errorf("%s: help changed to:\n%s", command, got)
		}
	}
}

func TestShortHelpFitsOneScreen(t *testing.T) {
	output := func(args ...string) string {
		out, err := runUntilStarted(t, strings.Join(args, " "))
		if err != nil {
			t.Fatal(err)
		}
		return string(out)
	}

	for _, command := range []string{"serve", "dev", "relay", "doctor", "fold"} {
		short := output(command, "-h")
		if strings.Count(short, "\n") > 24 || regexp.MustCompile(`.{81}`).MatchString(short) {
			t.Errorf("%s -h exceeds 24 lines of 80 columns:\n%s", command, short)
		}
		for _, want := range []string{"Example:\n  postrider " + command, "--listen ADDR", command + " --help"} {
			if !strings.Contains(short, want) {
				t.Errorf("%s -h lacks %q:\n%s", command, want, short)
			}
		}
		if full := output(command, "--help"); full == short || output("help", command) != full {
			t.Errorf("%s --help and help %[1]s are not both complete", command)
		}
	}

	if output("fold", "ls", "-h") != output("fold", "ls", "--help") {
		t.Error("-h shortens the help of a command without common flags")
	}
}

func TestHelpOpensWithTheCommonFlags(t *testing.T) {
	for command, want := range map[string]string{
		"serve": "node app broker broker-user broker-password-file device-broker listen admin-token-file max-disk db",
		"dev":   "app mqtt device-broker listen db",
	} {
		help, _ := helpOf(t, command)
		firstScreen := strings.Join(strings.Split(help, "\n")[:18], "\n")

		var got []string
		for _, m := range regexp.MustCompile(`(?m)^  --(\S+)`).FindAllStringSubmatch(firstScreen, -1) {
			got = append(got, m[1])
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s --help opens with %q, want %s", command, got, want)
		}
	}
}
