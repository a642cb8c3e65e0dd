package main

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"postrider/internal/cli"
)

const cliReference = "docs/cli.md"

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

// generateCLIReference returns an index of all commands, followed by the help of each.
func generateCLIReference(t *testing.T) string {
	t.Helper()
	var index, sections strings.Builder
	root := cli.Commands()
	root.InitDefaultHelpCmd()
	for _, c := range allCommands(root) {
		var help strings.Builder
		c.InitDefaultHelpFlag()
		c.SetOut(&help)
		if err := c.Help(); err != nil {
			t.Fatal(err)
		}
		text, _, _ := strings.Cut(help.String(), "\nGlobal flags:\n") // the root command lists them
		name := c.CommandPath()
		fmt.Fprintf(&index, "| [`%s`](#%s) | %s |\n", name, strings.ReplaceAll(name, " ", "-"), c.Short)
		fmt.Fprintf(&sections, "\n## %s\n\n```text\n%s```\n", name, text)
	}
	return `# CLI reference

<!-- Generated from the help texts by "make docs". Do not edit. -->

The flags under [postrider](#postrider) are global, although a command refuses those that have no meaning for it. An error is
one line on stderr, followed by a "hint:" line if there is something you can do about it.

| Command | Purpose |
|---|---|
` + index.String() + sections.String()
}

// allCommands returns c and its descendants, in the order of the help.
func allCommands(c *cobra.Command) []*cobra.Command {
	list := []*cobra.Command{c}
	for _, sub := range c.Commands() {
		list = append(list, allCommands(sub)...)
	}
	return list
}
