package main

import (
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
		if err := os.WriteFile(cliReference, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if read(t, cliReference) != want {
		t.Errorf("%s differs from the help texts; run make docs", cliReference)
	}
}

// generateCLIReference returns an index of all commands, the help of each, and the flags that several of them share.
func generateCLIReference(t *testing.T) string {
	t.Helper()
	root := cli.Commands()
	root.InitDefaultHelpCmd()
	commands := allCommands(root)

	var helps []string
	for _, c := range commands {
		helps = append(helps, helpText(t, c))
	}
	shared := findSharedFlags(helps)

	var index, sections strings.Builder
	for i, c := range commands {
		name := c.CommandPath()
		fmt.Fprintf(&index, "| [`%s`](#%s) | %s |\n", name, strings.ReplaceAll(name, " ", "-"), c.Short)
		fmt.Fprintf(&sections, "\n## %s\n\n```text\n%s```\n", name, shared.abbreviate(helps[i]))
	}
	fmt.Fprintf(&sections, "\n## Shared flags\n\n```text%s```\n", shared.describe())

	return `# CLI reference

<!-- Generated from the help texts by "make docs". Do not edit. -->

The flags under [postrider](#postrider) are global, although a command refuses those that have no meaning for it.
The flags that a command lists after "shared:" are described once, under [Shared flags](#shared-flags). An error is one
line on stderr, followed by a "hint:" line if there is something you can do about it.

| Command | Purpose |
|---|---|
` + index.String() + sections.String()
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
	flagEntryPattern = regexp.MustCompile(` {6}(--[\w-]+).*\n(?: {7}.*\n)*`) // with its continuation lines
	flagGroupPattern = regexp.MustCompile(`(?m)^(\w.*):\n(?:` + flagEntryPattern.String() + `)+`)
)

// flagEntry is one flag as a help text lists it.
type flagEntry struct{ group, name, text string }

// equal ignores white space, because alignment and wrapping depend on the other flags of the group.
func (e flagEntry) equal(other flagEntry) bool {
	return e.name == other.name && slices.Equal(strings.Fields(e.text), strings.Fields(other.text))
}

// groupedFlags returns the flags that help lists under a subject such as "Broker". Those under "Flags" are left out: they
// are few, and easier to read with their command.
func groupedFlags(help string) (entries []flagEntry) {
	for _, group := range flagGroupPattern.FindAllStringSubmatch(help, -1) {
		if group[1] == "Flags" {
			continue
		}
		for _, m := range flagEntryPattern.FindAllStringSubmatch(group[0], -1) {
			entries = append(entries, flagEntry{group: group[1], name: m[1], text: m[0]})
		}
	}
	return entries
}

// sharedFlags lists the flags that several commands describe in the same words. It has at most one entry for each name.
type sharedFlags []flagEntry

func findSharedFlags(helps []string) (shared sharedFlags) {
	all := groupedFlags(strings.Join(helps, "\n"))
	taken := map[string]bool{}
	for i, e := range all {
		if !taken[e.name] && slices.ContainsFunc(all[:i], e.equal) {
			taken[e.name] = true
			shared = append(shared, e)
		}
	}
	return shared
}

// abbreviate replaces the shared flags in each group of help with a list of their names.
func (s sharedFlags) abbreviate(help string) string {
	return flagGroupPattern.ReplaceAllStringFunc(help, func(group string) string {
		var names []string
		for _, e := range groupedFlags(group) {
			if slices.ContainsFunc(s, e.equal) {
				group = strings.Replace(group, e.text, "", 1)
				names = append(names, e.name)
			}
		}

		label := "shared:"
		for line := range slices.Chunk(names, 5) {
			group += fmt.Sprintf("      %-7s %s\n", label, strings.Join(line, " "))
			label = ""
		}
		return group
	})
}

// describe returns the help of the shared flags, by group.
func (s sharedFlags) describe() string {
	var groups []string
	texts := map[string]string{}
	for _, e := range s {
		if texts[e.group] == "" {
			groups = append(groups, e.group)
		}
		texts[e.group] += e.text
	}

	var out strings.Builder
	for _, group := range groups {
		fmt.Fprintf(&out, "\n%s:\n%s", group, texts[group])
	}
	return out.String()
}

// allCommands returns c and its descendants, in the order of the help.
func allCommands(c *cobra.Command) []*cobra.Command {
	list := []*cobra.Command{c}
	for _, sub := range c.Commands() {
		list = append(list, allCommands(sub)...)
	}
	return list
}
