package cli

import (
	"cmp"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	"postrider/internal/cli/starter"
	"postrider/internal/ops"
)

func (a *app) initCommand() *cobra.Command {
	var lang string
	var withSDK, withPackage bool
	c := &cobra.Command{
		Use:   "init DIR",
		Short: "Write a working app or agent in Python, Node.js or Go, or an LLM agent",
		Long: `Write a small program into DIR, and print the commands that run it from the current directory. It needs no network, and
nothing to be installed but its language.

With --sdk, it is an app with a workflow, two tools and an agent. DIR/postrider gets a copy of the SDK. With
--package, it is the same app, but imports the SDK that pip, uv or npm has installed. DIR then gets a pyproject.toml or
a package.json.

  --lang python   app.py and test_app.py, for Python 3.9 or later
  --lang node     app.mjs and app.test.mjs, for Node.js 18 or later

Otherwise it is one agent that is named after DIR. In a programming language, it uses the agent protocol directly,
counts the inputs of each run, and emits an event for each.

  --lang python   agent.py, for Python 3.9 or later
  --lang node     agent.mjs, for Node.js 18 or later
  --lang go       main.go and go.mod, for Go 1.21 or later
  --lang llm      agent.md, an assistant for a model server such as Ollama

DIR is created if it does not exist. No file is overwritten: an existing go.mod, pyproject.toml or package.json is
kept, and so is an up-to-date copy of the SDK. If another of the files exists, the command writes nothing, and fails
with exit code 4.`,
		Example: "  postrider init shop --sdk\n  postrider init . --package --lang node\n" +
			"  postrider init counter --lang python\n  postrider init . --lang go",
		Args: a.rejectFlags(a.args(1, "DIR"), "db", "tenant"),
		RunE: func(_ *cobra.Command, given []string) error {
			return a.initProject(given[0], lang, withSDK, withPackage)
		},

		ValidArgsFunction: cobra.FixedCompletions(nil, cobra.ShellCompDirectiveFilterDirs),
	}
	c.Flags().StringVar(&lang, "lang", "python", "`LANGUAGE` of the agent: python, node, go or llm")
	c.Flags().BoolVar(&withSDK, "sdk", false, "write an app that uses the SDK, and its test; for python and node")
	c.Flags().BoolVar(&withPackage, "package", false, "like --sdk, but use the installed pip or npm package instead of a copy")
	config.AllowVariables(c.Flags(), "lang", "sdk")
	return c
}

func (a *app) initProject(dir, lang string, withSDK, withPackage bool) error {
	language, err := starter.Lookup(lang)
	if err != nil {
		return cmdkit.Usagef("--lang: %w", err)
	}
	if err := checkProjectDir("init", dir); err != nil {
		return err
	}

	if withSDK || withPackage {
		return a.initApp(dir, language, withPackage)
	}
	return a.initAgent(dir, language)
}

// checkProjectDir refuses a directory whose name could not be printed as it must be typed.
func checkProjectDir(command, dir string) error {
	if cmdkit.Escape(dir) != dir {
		return cmdkit.Usagef("%s: DIR %q has a control character or is not UTF-8", command, dir)
	}
	return nil
}

func (a *app) initApp(dir string, language starter.Language, withPackage bool) error {
	sdk, err := a.embeddedSDK(language)
	if err != nil {
		return cmdkit.WithHint(err, "leave out --sdk and --package to write an agent that needs none")
	}

	project := starter.App{SDK: sdk, Dir: dir, Package: withPackage}
	if bin := virtualEnvironmentBin(); withPackage && bin != "" {
		project.Python = filepath.Join(bin, "python3")
	}
	files, err := project.Write()
	if err != nil {
		return fmt.Errorf("write the app: %w", err)
	}

	var words []string
	for _, word := range project.TestCommand() {
		words = append(words, shellQuote(word)) // an interactive shell would expand a ! in double quotes
	}
	test := strings.Join(words, " ")
	dev := programName() + " dev --app " + shellQuote(shellCommand(project.Command()))
	start := programName() + " send order order-1 --type start --data 1250"
	deliver := programName() + " send order order-1 --type delivered"
	show := programName() + " fold show order-1"
	if a.output != "table" {
		return a.printJSON(ops.Object("agent", "order", "lang", language.Name, "files", files, "test", test, "dev", dev,
			"send", start, "deliver", deliver, "show", show))
	}

	next := " Test the app"
	if withPackage && projectBin() == "" {
		next = "\nInstall Postrider's " + sdk.Installer() + " package in this project, from its file. Then test the app"
	}
	_, err = fmt.Fprintf(a.Stdout, "Created %s.%s:\n\n  %s\n\nStart a node that hosts it:\n\n  %s\n\n"+
		"Then, in a second terminal in this directory, start an order, report its delivery, and list its events:\n\n"+
		"  %s\n  %s\n  %s\n", strings.Join(files, ", "), next, test, dev, start, deliver, show)
	return err
}

func (a *app) initAgent(dir string, language starter.Language) error {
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
	if err == nil && language.HasSDK() {
		_, err = fmt.Fprint(a.Stdout, "\nTo write workflows, tools and agents as ordinary functions, with tests, run init with --sdk.\n")
	}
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
