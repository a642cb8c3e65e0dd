package main

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"postrider/internal/cli"
)

// Cobra's own generator reads help texts as Markdown, which would mangle their tables, examples and globs.

// manPages returns a page for each command, made from its help.
func manPages(version string, date time.Time) (files, error) {
	pages := files{}
	for queue := []*cobra.Command{cli.Commands()}; len(queue) > 0; queue = queue[1:] {
		c := queue[0]
		page, err := manPage(c, version, date)
		if err != nil {
			return nil, fmt.Errorf("write the man page of %s: %w", c.CommandPath(), err)
		}
		pages["man/"+pageName(c)+".1"] = []byte(page)
		queue = append(queue, c.Commands()...)
	}
	return pages, nil
}

func pageName(c *cobra.Command) string { return strings.ReplaceAll(c.CommandPath(), " ", "-") }

// listItem matches the first line of a flag or a command in the help. Its groups are the term and the start of its description.
var listItem = regexp.MustCompile(`^(?: {2,6}(-\S*(?: \S+)*)  +|  (\w\S*) +)(\S.*)$`)

func manPage(c *cobra.Command, version string, date time.Time) (string, error) {
	var usage, page strings.Builder
	c.InitDefaultHelpFlag()
	c.SetOut(&usage)
	if err := c.Usage(); err != nil {
		return "", err
	}

	fmt.Fprintf(&page, ".TH %s 1 %s \"Postrider %s\" \"Postrider Manual\"\n.nh\n.ad l\n.SH NAME\n%s \\- %s\n.SH SYNOPSIS\n.B %s\n.SH DESCRIPTION\n",
		strings.ToUpper(pageName(c)), date.UTC().Format(time.DateOnly), version, roff(pageName(c)), roff(c.Short), roff(c.UseLine()))
	description := c.Long
	if description == "" {
		description = c.Short + "."
	}
	for paragraph := range strings.SplitSeq(description, "\n\n") {
		if strings.HasPrefix(paragraph, " ") || strings.Contains(paragraph, "\n ") {
			fmt.Fprintf(&page, ".PP\n.nf\n%s\n.fi\n", roff(paragraph))
		} else {
			fmt.Fprintf(&page, ".PP\n%s\n", roff(paragraph))
		}
	}
	if c.Example != "" {
		fmt.Fprintf(&page, ".SH EXAMPLES\n.nf\n%s\n.fi\n", roff(c.Example))
	}

	for section := range strings.SplitSeq(strings.TrimSpace(usage.String()), "\n\n") {
		heading, body, _ := strings.Cut(section, ":\n")
		if body == "" || heading == "Usage" || heading == "Examples" {
			continue
		}
		fmt.Fprintf(&page, ".SH %q\n", strings.ToUpper(heading))
		for line := range strings.SplitSeq(body, "\n") {
			if m := listItem.FindStringSubmatch(line); m != nil && heading != "Aliases" {
				fmt.Fprintf(&page, ".TP\n\\fB%s\\fR\n", roff(m[1]+m[2]))
				line = m[3]
			}
			fmt.Fprintln(&page, roff(strings.TrimSpace(line)))
		}
	}

	page.WriteString(".SH \"SEE ALSO\"\n")
	related := c.Commands()
	if c.HasParent() {
		related = append([]*cobra.Command{c.Parent()}, related...)
	}
	for _, other := range related {
		fmt.Fprintf(&page, ".BR %s (1),\n", roff(pageName(other)))
	}
	page.WriteString("and the manual in /usr/share/doc/postrider or in the release archive.\n")
	return page.String(), nil
}

// roffEscapes keeps text literal, and ASCII characters as they are typed.
var roffEscapes = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, `"`, `\(dq`, "`", `\(ga`, "^", `\(ha`, "~", `\(ti`, "\n.", "\n\\&.")

var notASCII = regexp.MustCompile(`[[:^ascii:]]`)

func roff(text string) string {
	escaped := roffEscapes.Replace("\n" + text)[1:]
	return notASCII.ReplaceAllStringFunc(escaped, func(char string) string { return fmt.Sprintf(`\[u%04X]`, []rune(char)[0]) })
}
