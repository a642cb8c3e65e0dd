// Package durablevet is a static analyzer for workflows. It reports code that a replay would not repeat in the same way:
// go and select statements, channel operations, the clock and the order of a map. It also reports a function of Run that
// assigns to a variable of its workflow.
//
// Workflow code is each function that gets a *durable.Workflow, as a parameter or in a field of one, with the function
// literals in it. The functions of Run and of tools are not workflow code.
//
// To accept a line, put a comment with the reason at its end or on the line above:
//
//	//durablevet:ignore the order does not change a sum of integers
//
// Import this package only in tests, so that the program does not link it.
package durablevet

import (
	"errors"
	"fmt"
	"go/ast"
	"go/token"
	"strings"
	"testing"

	"golang.org/x/tools/go/analysis"
	"golang.org/x/tools/go/analysis/checker"
	"golang.org/x/tools/go/analysis/passes/inspect"
	"golang.org/x/tools/go/packages"
)

// Analyzer is for drivers such as multichecker. [Test] and the command postrider/durable/cmd/durablevet run it.
var Analyzer = &analysis.Analyzer{
	Name:     "durablevet",
	Doc:      "report workflow code that a replay would not repeat, and assignments that a function of Run would lose",
	Requires: []*analysis.Analyzer{inspect.Analyzer},
	Run:      run,
}

// Test fails t for each finding in the packages that match the patterns, such as "./...". It needs the go command and the
// source, and leaves out test files.
func Test(t testing.TB, patterns ...string) {
	t.Helper()
	findings, err := analyze(patterns)
	if err != nil {
		t.Fatalf("analyze %s: %v", strings.Join(patterns, " "), err)
	}
	for _, finding := range findings {
		t.Error(finding)
	}
}

// analyze returns each finding as "FILE:LINE:COLUMN: MESSAGE". The analyzer has no facts, so only the matching packages are
// parsed, and their imports come from the build cache.
func analyze(patterns []string) (findings []string, err error) {
	loaded, err := packages.Load(&packages.Config{Mode: packages.LoadSyntax}, patterns...)
	if err != nil {
		return nil, err
	}
	if len(loaded) == 0 {
		return nil, errors.New("no package matches")
	}
	for p := range packages.Postorder(loaded) {
		if len(p.Errors) > 0 {
			return nil, p.Errors[0]
		}
	}

	graph, err := checker.Analyze([]*analysis.Analyzer{Analyzer}, loaded, nil)
	if err != nil {
		return nil, err
	}
	for _, action := range graph.Roots {
		if action.Err != nil {
			return nil, action.Err
		}
		for _, d := range action.Diagnostics {
			findings = append(findings, fmt.Sprintf("%s: %s", action.Package.Fset.Position(d.Pos), d.Message))
		}
	}
	return findings, nil
}

const directive = "//durablevet:ignore"

// line identifies a line of source.
type line struct {
	file   *token.File
	number int
}

func lineOf(fset *token.FileSet, pos token.Pos) line {
	file := fset.File(pos)
	return line{file, file.Line(pos)}
}

// ignoredLines returns the lines that a directive accepts: its own, or the next one if it stands alone.
func ignoredLines(pass *analysis.Pass) map[line]bool {
	ignored := map[line]bool{}
	for _, file := range pass.Files {
		for _, group := range file.Comments {
			for _, comment := range group.List {
				if word, _, _ := strings.Cut(comment.Text, " "); word != directive {
					continue
				}

				at := lineOf(pass.Fset, comment.Pos())
				if !startsCode(pass.Fset, file, at) {
					at.number++
				}
				ignored[at] = true
			}
		}
	}
	return ignored
}

func startsCode(fset *token.FileSet, file *ast.File, at line) bool {
	for n := range ast.Preorder(file) {
		switch n.(type) {
		case *ast.Comment, *ast.CommentGroup:
		default:
			if lineOf(fset, n.Pos()) == at {
				return true
			}
		}
	}
	return false
}
