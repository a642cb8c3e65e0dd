// This program has the Go apps of the tests and benchmarks in internal/test/sdktest. They share one binary, because linking
// takes longer than most tests. In the working directory, the file "app" selects an app, and "version" its code.
package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"postrider/durable"
	"postrider/durable/cli"
)

var apps = map[string]func() durable.App{
	"asks":      asks,
	"bench":     bench,
	"changed":   changed,
	"client":    client,
	"generated": generated,
	"lost":      lost,
	"overlap":   overlap,
	"restored":  restored,
	"shop":      shop,
}

var version int

// nothing is the type of an input or a result without data. Its JSON is null.
type nothing *struct{}

func main() {
	var err error
	version, err = strconv.Atoi(strings.TrimSpace(read("version")))
	must(err)

	cli.Main(apps[read("app")](), cli.Options{})
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func read(name string) string {
	text, err := os.ReadFile(name)
	must(err)
	return string(text)
}

func exists(name string) bool {
	_, err := os.Stat(name)
	return err == nil
}

// appendLine writes words to a file, in one system call.
func appendLine(name string, words ...any) {
	file, err := os.OpenFile(name, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	must(err)
	defer file.Close()

	_, err = fmt.Fprintln(file, words...)
	must(err)
}

func log(words ...any) { appendLine("log", words...) }
