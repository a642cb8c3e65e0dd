package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	"postrider/internal/cli/starter"
	"postrider/internal/ops"
)

func (a *app) initCommand() *cobra.Command {
	var lang, checkout string
	var withSDK, withPackage bool
	c := &cobra.Command{
		Use:   "init DIR",
		Short: "Write a working app in Python, JavaScript or Go (with --sdk), or a single agent",
		Long: `Write a small program into DIR, and print the commands that run it from the current directory. Except for a git URL, it
needs no network, and nothing to be installed but its language.

With --sdk, it is an app with a workflow, two tools and an agent. DIR/postrider gets a copy of the SDK. With
--package, it is the same app, but imports the SDK that pip, uv or npm has installed. DIR then gets a pyproject.toml or
a package.json.

  --lang python   app.py and test_app.py, for Python 3.15 or later
  --lang node     app.mjs and app.test.mjs, for Node.js 26 or later
  --lang go       main.go, main_test.go and go.mod; only with --sdk

Postrider's Go module has no public address, so the go.mod of an app in Go has a relative path to its source. That is
the checkout that --checkout names, or else the one that contains the current directory or this program. If --checkout
is a git URL or a bare repository, git copies its default branch into DIR/third_party/postrider. Commit that copy with
the project, which then builds on any machine. Go downloads the module's dependencies.

Without these flags, it is one agent that is named after DIR. In a programming language, it uses the agent protocol
directly, counts the inputs of each run, and emits an event for each.

  --lang python   agent.py, for Python 3.15 or later
  --lang node     agent.mjs, for Node.js 26 or later
  --lang go       main.go and go.mod, for Go 1.21 or later
  --lang llm      agent.md, an assistant for a model server such as Ollama

A new Go module is named after DIR, and the .gitignore of a Go project gets patterns for the databases.

DIR is created if it does not exist. No file is overwritten: an existing go.mod, pyproject.toml or package.json is
kept, and so is an up-to-date copy of the SDK. If another of the files exists, the command writes nothing, and fails
with exit code 4.`,
		Example: "  postrider init shop --sdk\n  postrider init . --package --lang node\n" +
			"  postrider init shop --sdk --lang go --checkout ~/src/postrider\n" +
			"  postrider init shop --sdk --lang go --checkout https://git.example.com/postrider.git\n" +
			"  postrider init counter --lang python\n  postrider init . --lang go",
		Args: a.rejectFlags(a.args(1, "DIR"), "db", "tenant"),
		RunE: func(c *cobra.Command, given []string) error {
			return a.initProject(c.Context(), given[0], lang, checkout, withSDK, withPackage)
		},

		ValidArgsFunction: cobra.FixedCompletions(nil, cobra.ShellCompDirectiveFilterDirs),
	}
	c.Flags().StringVar(&lang, "lang", "python", "`LANGUAGE` of the agent: python, node, go or llm")
	c.Flags().BoolVar(&withSDK, "sdk", false, "write an app that uses the SDK, and its test; for python, node and go")
	c.Flags().BoolVar(&withPackage, "package", false, "like --sdk, but use the installed pip or npm package instead of a copy")
	c.Flags().StringVar(&checkout, "checkout", "", "`DIR` or git URL with Postrider's source, for --sdk --lang go")
	config.AllowVariables(c.Flags(), "lang", "sdk")
	return c
}

func (a *app) initProject(ctx context.Context, dir, lang, checkout string, withSDK, withPackage bool) error {
	language, err := starter.Lookup(lang)
	if err != nil {
		return cmdkit.Usagef("--lang: %w", err)
	}
	if err := checkProjectDir("init", dir); err != nil {
		return err
	}

	switch {
	case language.Name == "go" && withPackage:
		return cmdkit.Usagef("--package is only for python and node; for go, use --sdk")
	case language.Name == "go" && withSDK:
		return a.initGoApp(ctx, dir, checkout)
	case checkout != "":
		return cmdkit.Usagef("--checkout needs --sdk and --lang go")
	case withSDK || withPackage:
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

	steps := appSteps{
		next:    " Test the app",
		test:    quoteEach(project.TestCommand()...),
		dev:     programName() + " dev --app " + shellQuote(shellCommand(project.Command())),
		program: programName(),
	}
	if withPackage && projectBin() == "" {
		steps.next = "\nInstall Postrider's " + sdk.Installer() + " package in this project, from its file. Then test the app"
	}
	return a.printAppSteps(language.Name, files, steps)
}

func (a *app) initGoApp(ctx context.Context, dir, source string) error {
	var files []string
	var setup [][]string
	var uses string
	var err error
	if starter.IsRepository(source) {
		uses = "its own copy of Postrider, which belongs in your commits"
		files, setup, err = starter.WriteAppWithCopy(ctx, dir, source)
	} else {
		var checkout starter.Checkout
		if checkout, err = findCheckout(source); err != nil {
			return err
		}
		uses = "the checkout in " + cmdkit.Escape(checkout.Dir)
		files, setup, err = checkout.WriteApp(dir)
	}

	if errors.Is(err, starter.ErrNotPostrider) {
		return cmdkit.Usagef("--checkout: %w", err)
	}
	if err != nil {
		return fmt.Errorf("write the app: %w", err)
	}
	files = append(files, a.ignoreDatabases(dir)...)

	goInDir := "go "
	if filepath.Clean(dir) != "." {
		goInDir += quoteEach("-C", dir) + " "
	}
	var commands []string
	for _, args := range append(setup, []string{"test"}) {
		commands = append(commands, goInDir+quoteEach(args...))
	}
	return a.printAppSteps("go", files, appSteps{
		next:    "\nThe app uses " + uses + ". Get its dependencies, and test it",
		test:    strings.Join(commands, " && "),
		dev:     goInDir + "run . dev",
		program: goInDir + "run .",
	})
}

// ignoreDatabases keeps the databases in dir out of git, and returns the .gitignore if that file is new. A failure is only
// a warning, because the project has been written, and works.
func (a *app) ignoreDatabases(dir string) (created []string) {
	path := filepath.Join(dir, ".gitignore")
	existed := cmdkit.Exists(path)

	changed, err := starter.IgnoreDatabases(path)
	switch {
	case err != nil:
		fmt.Fprintf(a.Stderr, "warning: git does not ignore the databases: %v\n", err)
	case !existed:
		return []string{path}
	case changed:
		fmt.Fprintf(a.Stderr, "Added the databases to %s.\n", path)
	}
	return nil
}

// findCheckout returns the checkout that --checkout names, or else the one around the current directory or this program.
func findCheckout(flag string) (starter.Checkout, error) {
	if flag != "" {
		checkout, found := starter.FindCheckout(flag)
		if _, err := os.Stat(flag); err != nil || !found {
			return checkout, cmdkit.Usagef("--checkout: %q is not a checkout of Postrider that has the package durable", flag)
		}
		return checkout, nil
	}

	program, _ := os.Executable() // after an error, only the current directory is tried
	for _, dir := range []string{".", filepath.Dir(program)} {
		if checkout, found := starter.FindCheckout(dir); found {
			return checkout, nil
		}
	}
	return starter.Checkout{}, cmdkit.WithHint(
		cmdkit.Usagef("an app in Go needs a checkout of Postrider's source, because go get cannot download its module"),
		"name one with --checkout DIR or --checkout URL; neither the current directory nor this program is in one")
}

// appSteps has the commands that try a new app.
type appSteps struct {
	next      string // the sentence that introduces the command test
	test, dev string
	program   string // the program that has the commands send and fold
}

func (a *app) printAppSteps(lang string, files []string, s appSteps) error {
	start := s.program + " send order order-1 --type start --data 1250"
	deliver := s.program + " send order order-1 --type delivered"
	show := s.program + " fold show order-1"
	if a.output != "table" {
		return a.printJSON(ops.Object("agent", "order", "lang", lang, "files", files, "test", s.test, "dev", s.dev,
			"send", start, "deliver", deliver, "show", show))
	}

	_, err := fmt.Fprintf(a.Stdout, "Created %s.%s:\n\n  %s\n\nStart a node that hosts it:\n\n  %s\n\n"+
		"Then, in a second terminal in this directory, start an order, report its delivery, and list its events:\n\n"+
		"  %s\n  %s\n  %s\n", strings.Join(files, ", "), s.next, s.test, s.dev, start, deliver, show)
	return err
}

// quoteEach is shellCommand for an interactive shell, which would expand a ! in double quotes.
func quoteEach(words ...string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = shellQuote(word)
	}
	return strings.Join(quoted, " ")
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
	if language.Name == "go" {
		files = append(files, a.ignoreDatabases(dir)...)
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

	_, err = fmt.Fprintf(a.Stdout, "Created %s. Start a node that hosts the agent:\n\n  %s\n\n"+
		"Then, in a second terminal in this directory, send it an input:\n\n  %s\n\n"+
		"To write workflows, tools and agents as ordinary functions, with tests, run init with --sdk.\n",
		strings.Join(files, ", "), dev, send)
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

// agentNameFrom derives a valid agent name from the name of a directory.
func agentNameFrom(base string) string { return cmp.Or(starter.Name(base), "agent") }
