package executor

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Commands are built in one place: no other non-test code sets the record kind to Command.
func TestOnlyHandOverBuildsCommandRecords(t *testing.T) {
	t.Parallel()
	root := moduleRoot()
	made := map[string]int{}
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
		if err != nil {
			return err
		}
		name, err := filepath.Rel(root, path)
		if err != nil {
			return err
		}
		ast.Inspect(file, func(n ast.Node) bool {
			if kv, ok := n.(*ast.KeyValueExpr); ok && isCommand(kv.Value) { // record.Record{Kind: record.Command}
				made[name]++
			}
			if as, ok := n.(*ast.AssignStmt); ok && slices.ContainsFunc(as.Rhs, isCommand) { // r.Kind = record.Command
				made[name]++
			}
			return true
		})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	// internal/record only parses commands that other nodes built.
	if made["executor/internal/inbox/handover.go"] != 1 || len(made) != 2 || made["internal/record/cloudevent.go"] != 1 {
		t.Errorf("commands are built in %v, want once each in handover.go and cloudevent.go", made)
	}
}

func isCommand(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.SelectorExpr:
		x, ok := e.X.(*ast.Ident)
		return ok && x.Name == "record" && e.Sel.Name == "Command"
	case *ast.Ident:
		return e.Name == "Command"
	}
	return false
}

func moduleRoot() string {
	dir, err := os.Getwd()
	if err != nil {
		panic(err)
	}
	for ; ; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir
		}
	}
}
