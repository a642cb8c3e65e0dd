package cli

import (
	"cmp"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/starter"
	"postrider/internal/ops"
)

func (a *app) initCommand() *cobra.Command {
	var lang string
	c := &cobra.Command{
		Use:   "init DIR",
		Short: "Write a working agent in Python, Node.js or Go, or an LLM agent",
		Long: `Write a small agent into DIR, and print the commands that run it from the current directory. The agent is named after
DIR, and needs no libraries. In a programming language, it counts the inputs of each run and emits an event for each.

  --lang python   agent.py, for Python 3.9 or later
  --lang node     agent.mjs, for Node.js 18 or later
  --lang go       main.go and go.mod, for Go 1.21 or later
  --lang llm      agent.md, an assistant for a model server such as Ollama

DIR is created if it does not exist. No file is overwritten: an existing go.mod is kept, and if the agent's source file
exists, the command fails with exit code 4.`,
		Example: "  postrider init counter --lang python\n  postrider init . --lang go",
		Args:    a.rejectFlags(a.args(1, "DIR"), "db", "tenant"),
		RunE:    func(_ *cobra.Command, given []string) error { return a.initAgent(given[0], lang) },

		ValidArgsFunction: cobra.FixedCompletions(nil, cobra.ShellCompDirectiveFilterDirs),
	}
	c.Flags().StringVar(&lang, "lang", "python", "`LANGUAGE` of the agent: python, node, go or llm")
	return c
}

func (a *app) initAgent(dir, lang string) error {
	language, err := starter.Lookup(lang)
	if err != nil {
		return cmdkit.Usagef("--lang: %w", err)
	}
	if cmdkit.Escape(dir) != dir { // the commands could not be printed as they must be typed
		return cmdkit.Usagef("init: DIR %q has a control character or is not UTF-8", dir)
	}
	absolute, err := filepath.Abs(dir)
	if err != nil {
		return fmt.Errorf("find the directory %s: %w", dir, err)
	}
	files, err := language.Write(dir)
	if err != nil {
		return fmt.Errorf("write the agent: %w", err)
	}
	name := agentNameFrom(filepath.Base(absolute))
	if language.IsLLM() {
		return a.printModelStart(name, files)
	}
	dev := fmt.Sprintf("%s dev --agent %s=exec:%s", programName(), name, shellQuote(shellCommand(language.Command(dir))))
	send := fmt.Sprintf(`%s send %s run-1 --data '{"hello": 1}' --wait`, programName(), name)
	if a.output != "table" {
		return a.printJSON(ops.Object("agent", name, "lang", language.Name, "files", files, "dev", dev, "send", send))
	}
	_, err = fmt.Fprintf(a.Stdout, "Created %s. Start a node that hosts the agent:\n\n  %s\n\nThen, in a second terminal in this directory, send it an input:\n\n  %s\n",
		strings.Join(files, " and "), dev, send)
	return err
}

// printModelStart prints the commands that check, run and talk to a new LLM agent.
func (a *app) printModelStart(name string, files []string) error {
	flag := fmt.Sprintf("--agent %s=llm:%s", name, shellQuote(files[0]))
	doctor, dev, chat := programName()+" doctor "+flag, programName()+" dev "+flag, programName()+" chat "+name
	if a.output != "table" {
		send := fmt.Sprintf(`%s send %s run-1 --data '{"text": "Hello"}' --wait`, programName(), name)
		return a.printJSON(ops.Object("agent", name, "lang", "llm", "files", files, "doctor", doctor, "dev", dev,
			"send", send, "chat", chat))
	}
	_, err := fmt.Fprintf(a.Stdout, "Created %s. Set its model and base_url, and check that the model responds:\n\n  %s\n\n"+
		"Start a node that hosts the agent:\n\n  %s\n\nThen, in a second terminal in this directory, talk to it:\n\n  %s\n", files[0], doctor, dev, chat)
	return err
}

var notInName = regexp.MustCompile(`[^A-Za-z0-9_]+`)

// agentNameFrom derives a valid agent name from the name of a directory. The result never starts with "-", which send would
// read as a flag.
func agentNameFrom(base string) string {
	name := strings.Trim(notInName.ReplaceAllString(base, "-"), "-")
	return cmp.Or(name[:min(len(name), 64)], "agent")
}
