package repotest

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"postrider/internal/cli"
)

const cliReference = "docs/reference/cli.md"

var update = flag.Bool("update", false, "regenerate "+cliReference)

func TestCLIReferenceIsCurrent(t *testing.T) {
	want := generateCLIReference(t)
	if *update {
		if err := os.WriteFile(repoRoot+"/"+cliReference, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if read(t, cliReference) != want {
		t.Errorf("%s differs from the help texts; run make docs", cliReference)
	}
}

// generateCLIReference returns the help of all commands as Markdown, followed by the flags that several of them share.
func generateCLIReference(t *testing.T) string {
	t.Helper()
	root := cli.Commands()
	root.InitDefaultHelpCmd()
	commands := allCommands(root)

	var flags []flagList
	for _, c := range commands {
		flags = append(flags, parseFlags(helpText(t, c)))
	}
	shared := sharedFlags(slices.Concat(flags...))

	blocks := []string{`# Command line

<!-- Generated from the help texts by "make docs". Do not edit. -->

The flags under [postrider](#postrider) are global, although a command refuses those that have no meaning for it. Most
flags of a node are under [Shared flags](#shared-flags). An error is one line on stderr, followed by a "hint:" line if there
is something you can do about it.`}
	described := map[string]*cobra.Command{}
	for i, c := range commands {
		blocks = append(blocks, describeCommand(c, described)...)
		blocks = append(blocks, flags[i].without(shared).describe(), flags[i].linkTo(shared))
	}

	blocks = append(blocks, "## Shared flags")
	for _, group := range shared.byGroup() {
		blocks = append(blocks, "### "+group[0].group, group.describe())
	}

	return strings.Join(slices.DeleteFunc(blocks, func(block string) bool { return block == "" }), "\n\n") + "\n"
}

// describeCommand returns the Markdown blocks of a command's section, without its flags. described has the first command
// of each paragraph so far, to which a repetition links.
func describeCommand(c *cobra.Command, described map[string]*cobra.Command) []string {
	blocks := []string{"## " + c.CommandPath()}
	if c.HasParent() && c.Parent().HasParent() {
		blocks[0] = "#" + blocks[0]
	}
	if c.Use != c.Name() {
		blocks = append(blocks, "`"+strings.TrimSuffix(c.UseLine(), " [flags]")+"`")
	}

	// Indented lines are preformatted.
	description := strings.ReplaceAll(cmp.Or(c.Long, c.Short+"."), ":\n  ", ":\n\n  ")
	for paragraph := range strings.SplitSeq(description, "\n\n") {
		described[paragraph] = cmp.Or(described[paragraph], c)
		switch first := described[paragraph].CommandPath(); {
		case strings.HasPrefix(paragraph, "Not read from the environment:"): // the root command states the rule
		case first != c.CommandPath() && c.Parent() == c.Root():
			blocks = append(blocks, fmt.Sprintf("The notes on connections and credentials under [%s](#%s) apply too.", first, anchors("# " + first)[0]))
			blocks = slices.Compact(blocks)
		case strings.Contains("\n"+paragraph, "\n  "):
			blocks = append(blocks, fenced("text", paragraph))
		default:
			blocks = append(blocks, literal(paragraph))
		}
	}
	if len(c.Aliases) > 0 {
		blocks = append(blocks, "Alias: `"+strings.Join(c.Aliases, "`, `")+"`.")
	}

	// A subcommand has its own examples, and one without arguments would repeat the heading.
	examples := slices.DeleteFunc(strings.Split(c.Example, "\n"), func(line string) bool {
		return strings.TrimSpace(line) == c.CommandPath() || c.HasParent() &&
			slices.ContainsFunc(c.Commands(), func(sub *cobra.Command) bool { return strings.Contains(line, sub.CommandPath()) })
	})
	if len(examples) > 0 {
		blocks = append(blocks, fenced("sh", strings.Join(examples, "\n")))
	}

	if !c.HasParent() {
		table := "| Command | Purpose |\n|---|---|"
		for _, sub := range c.Commands() {
			table += fmt.Sprintf("\n| [`%s`](#postrider-%[1]s) | %s |", sub.Name(), sub.Short)
		}
		blocks = append(blocks, table)
	}
	return blocks
}

func fenced(language, indented string) string {
	return "```" + language + strings.ReplaceAll("\n"+indented, "\n  ", "\n") + "\n```"
}

// literal turns the words of text that Markdown would interpret into code spans.
func literal(text string) string {
	return regexp.MustCompile(`[^\s(]*(?:[*<\\$]|\]\()(?:\S*[^\s.,;)])?`).ReplaceAllString(text, "`$0`")
}

// helpText returns the help of c without the global flags, which the root command lists.
func helpText(t *testing.T, c *cobra.Command) string {
	t.Helper()
	var help strings.Builder
	c.InitDefaultHelpFlag()
	c.SetOut(&help)
	if err := c.Help(); err != nil {
		t.Fatal(err)
	}

	text, _, _ := strings.Cut(help.String(), "\nGlobal flags:\n")
	return text
}

var (
	flagEntryPattern = regexp.MustCompile(` {2,6}((?:-\w, )?(--[\w-]+).*?)   (.*\n(?: {7}.*\n)*)`)
	flagGroupPattern = regexp.MustCompile(`(?m)^(\w.*):\n(?:` + flagEntryPattern.String() + `)+`)
)

// flagEntry is one flag as a help text lists it.
type flagEntry struct{ group, syntax, name, text string }

type flagList []flagEntry

func parseFlags(help string) (flags flagList) {
	_, usage, _ := strings.Cut(help, "\nUsage:\n")
	for _, group := range flagGroupPattern.FindAllStringSubmatch(usage, -1) {
		for _, m := range flagEntryPattern.FindAllStringSubmatch(group[0], -1) {
			text := strings.Join(strings.Fields(m[3]), " ")
			flags = append(flags, flagEntry{group: group[1], syntax: m[1], name: m[2], text: text})
		}
	}
	return flags
}

// sharedFlags returns the flags that several commands describe in the same words, at most one for each name. Those without
// a subject such as "Broker" are left out: they are few, and easier to read with their command.
func sharedFlags(all flagList) (shared flagList) {
	taken := map[string]bool{}
	for i, e := range all {
		if e.group != "Flags" && !taken[e.name] && slices.Contains(all[i+1:], e) {
			taken[e.name] = true
			shared = append(shared, e)
		}
	}
	return shared
}

func (l flagList) without(others flagList) flagList {
	return slices.DeleteFunc(slices.Clone(l), func(e flagEntry) bool { return slices.Contains(others, e) })
}

func (l flagList) byGroup() (groups []flagList) {
	for len(l) > 0 {
		group := slices.DeleteFunc(slices.Clone(l), func(e flagEntry) bool { return e.group != l[0].group })
		groups, l = append(groups, group), l.without(group)
	}
	return groups
}

func (l flagList) describe() string {
	var items []string
	for _, e := range l {
		items = append(items, "- `"+e.syntax+"`: "+literal(e.text))
	}
	return strings.Join(items, "\n")
}

func (l flagList) names() string {
	var names []string
	for _, e := range l {
		names = append(names, "`"+e.name+"`")
	}
	return strings.Join(names, ", ")
}

// linkTo returns a sentence that says which of the shared flags are in l.
func (l flagList) linkTo(shared flagList) string {
	var parts []string
	for _, group := range shared.byGroup() {
		link := fmt.Sprintf("[%s](#%s)", group[0].group, anchors("# " + group[0].group)[0])
		present := group.without(group.without(l))
		absent := slices.DeleteFunc(group, func(e flagEntry) bool { // a command's own description replaces the shared one
			return slices.ContainsFunc(l, func(own flagEntry) bool { return own.name == e.name })
		})

		switch {
		case len(present) == 0:
		case len(absent) == 0:
			parts = append(parts, link)
		case len(absent) < len(present):
			parts = append(parts, link+" (except "+absent.names()+")")
		default:
			parts = append(parts, link+" (only "+present.names()+")")
		}
	}

	if len(parts) == 0 {
		return ""
	}
	return "Shared flags: " + strings.Join(parts, ",\n") + "."
}

// allCommands returns c and its descendants, in the order of the help.
func allCommands(c *cobra.Command) []*cobra.Command {
	list := []*cobra.Command{c}
	for _, sub := range c.Commands() {
		list = append(list, allCommands(sub)...)
	}
	return list
}
