package repotest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path"
	"regexp"
	"strings"
	"testing"
)

// relayParts gives the files of each part of package relay, as its package comment describes them. Any other file is shared.
var relayParts = map[string]*regexp.Regexp{
	"publishing":   regexp.MustCompile(`^(relay|supervisor|session|dial|publish|broker_off|device|health|metrics)`),
	"receiving":    regexp.MustCompile(`^receiver`),
	"presence":     regexp.MustCompile(`^birth`),
	"repair":       regexp.MustCompile(`^repair`),
	"commands":     regexp.MustCompile(`^command`),
	"topic access": regexp.MustCompile(`^topic_access`),
}

// A part of the relay uses no private field of another part, and declares no method on another part's type.
func TestRelayPartsOwnTheirState(t *testing.T) {
	t.Parallel()
	positions := token.NewFileSet()
	info := checkRelayTypes(t, positions)
	partAt := func(pos token.Pos) string {
		for part, files := range relayParts {
			if files.MatchString(path.Base(positions.Position(pos).Filename)) {
				return part
			}
		}
		return ""
	}

	fields := 0
	for use, object := range info.Uses {
		if field, ok := object.(*types.Var); !ok || !field.IsField() || field.Exported() {
			continue
		}

		fields++
		if owner := partAt(object.Pos()); owner != "" && owner != partAt(use.Pos()) {
			t.Errorf("%s: the field %s belongs to %s; call a method instead", positions.Position(use.Pos()), use.Name, owner)
		}
	}
	if fields < 1000 {
		t.Errorf("found only %d uses of private fields, so the types were not resolved", fields)
	}

	for name, object := range info.Defs {
		method, ok := object.(*types.Func)
		if !ok || method.Signature().Recv() == nil {
			continue
		}

		receiver := method.Signature().Recv().Type()
		if pointer, ok := receiver.(*types.Pointer); ok {
			receiver = pointer.Elem()
		}
		if named, ok := receiver.(*types.Named); ok && partAt(named.Obj().Pos()) != partAt(name.Pos()) {
			t.Errorf("%s: the method %s is on a type of another part", positions.Position(name.Pos()), name.Name)
		}
	}
}

// checkRelayTypes resolves the names of package relay. It is quick because it reads no imports, whose names stay unresolved.
func checkRelayTypes(t *testing.T, positions *token.FileSet) *types.Info {
	t.Helper()
	names, err := fs.Glob(repository, "relay/*.go")
	if err != nil {
		t.Fatal(err)
	}

	var files []*ast.File
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		f, err := parser.ParseFile(positions, name, read(t, name), parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, f)
	}

	info := &types.Info{Uses: map[*ast.Ident]types.Object{}, Defs: map[*ast.Ident]types.Object{}}
	config := types.Config{Error: func(error) {}}
	_, _ = config.Check("relay", positions, files, info) // the missing imports are errors
	return info
}
