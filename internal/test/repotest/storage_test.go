package repotest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// inspectProduct visits the syntax of every Go file except tests and their fixtures.
func inspectProduct(t *testing.T, visit func(file string, line int, n ast.Node)) {
	t.Helper()
	err := fs.WalkDir(repository, ".", func(file string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && file != "." && (d.Name()[0] == '.' || d.Name() == "testdata" || strings.HasSuffix(file, "internal/test")):
			return filepath.SkipDir
		case d.IsDir() || !strings.HasSuffix(file, ".go") || strings.HasSuffix(file, "_test.go"):
			return nil
		}

		positions := token.NewFileSet()
		f, err := parser.ParseFile(positions, file, read(t, file), parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for n := range ast.Preorder(f) {
			visit(file, positions.Position(n.Pos()).Line, n)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestLayoutIsPrivate(t *testing.T) {
	t.Parallel()
	inSQL := regexp.MustCompile(`(?s)[%/*] 16\b|\b(lsn|step) ?[%/] ?\d|\+ 15\b|(outbox|checkpoint)_mark|\.prev_id|RECURSIVE.*prev_id`)
	inGo := regexp.MustCompile(`[%/*] 16$|[+&] 15$`)
	readers := regexp.MustCompile(`^(executor|outbox|internal/replay)/`)

	// These files insert or move rows, so they set the links.
	writers := []string{
		"executor/commit.go", "executor/internal/history/checkpoint.go", "executor/internal/history/rekey.go",
		"outbox/command_rekey.go", "outbox/outbox.go",
	}

	inspectProduct(t, func(file string, line int, n ast.Node) {
		knows := false
		switch n := n.(type) {
		case *ast.BasicLit:
			knows = inSQL.MatchString(n.Value) || strings.Contains(n.Value, "prev_id") && !slices.Contains(writers, file)
		case *ast.BinaryExpr:
			code := types.ExprString(n)
			knows = readers.MatchString(file) && inGo.MatchString(code) && !strings.HasSuffix(code, "pages / 16")
		}
		if knows && file != "internal/sqlite/chain/chain.go" {
			t.Errorf("%s:%d depends on the sparse indexes or their links; use package chain", file, line)
		}
	})
}

func TestRowsAreReadInOnePlace(t *testing.T) {
	t.Parallel()
	allowed := []string{
		"internal/sqlite/rows.go",
		"fold/verify_compare.go", // has no loop: it advances two cursors as its caller supplies the node's rows
		"durable/stack.go",       // iterates over the frames of a stack
	}

	inspectProduct(t, func(file string, line int, n ast.Node) {
		call, ok := n.(*ast.CallExpr)
		if !ok || len(call.Args) > 0 || slices.Contains(allowed, file) {
			return
		}
		if method, ok := call.Fun.(*ast.SelectorExpr); ok && method.Sel.Name == "Next" {
			t.Errorf("%s:%d iterates over rows; use sqlite.EachRow, All or Column", file, line)
		}
	})
}
