package sqlite

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// sampleObjects has one object of each kind, with comment markers inside every kind of quotes.
const sampleObjects = `
CREATE TABLE note (id INTEGER, body TEXT DEFAULT 'it''s -- one') STRICT;
CREATE INDEX note_body ON note (body) WHERE body <> '/* five */';
CREATE VIEW note_view AS SELECT id - -1 AS n, 'six seven' AS "a -- two", 1 AS [b /* three */], 2 AS ` + "`c -- four`" + ` FROM note;
CREATE TRIGGER note_added AFTER INSERT ON note BEGIN SELECT RAISE(IGNORE) WHERE new.body = '-- eight'; END;
`

// withText returns schema with another text.
func withText(schema Schema, text string) Schema {
	schema.Text = text
	return schema
}

// nextVersion returns schema as the following version, with fill as its upgrade step.
func nextVersion(schema Schema, fill Fill) Schema {
	schema.Upgrades = map[int]Fill{schema.Version: fill}
	schema.Version++
	return schema
}

// compareWith returns the objects that Examine reports for a file of schema when the program's schema has text. It then
// upgrades the file to text and reports whether that dropped or created anything.
func compareWith(t *testing.T, path string, schema Schema, text string) (differs []string, rebuilt bool) {
	t.Helper()
	examine := func(file Schema) (differs []string, cookie int64) {
		s, err := Open(t.Context(), path, file, Options{Create: true})
		if err != nil {
			t.Fatal(err)
		}
		cookie = queryInt(t, s, "PRAGMA schema_version")
		x, err := s.Examine(t.Context(), t.Context(), withText(file, text))
		if err := errors.Join(err, s.Close()); err != nil {
			t.Fatal(err)
		}
		return x.Differs, cookie
	}
	differs, before := examine(schema)
	left, after := examine(nextVersion(withText(schema, text), nil))
	if left != nil {
		t.Errorf("after the upgrade these still differ: %q", left)
	}
	return differs, before != after
}

func TestSchemaComparisonIgnoresComments(t *testing.T) {
	t.Parallel()
	for name, edit := range map[string]func(string) string{
		"removed":        func(s string) string { return regexp.MustCompile("(?m)^([^'\"`\n]*?) *--.*").ReplaceAllString(s, "$1") },
		"line comments":  strings.NewReplacer(" ON ", " -- it's /* on\nON ", " AS ", " AS--\"\n", ") STRICT", "-- end\n) STRICT").Replace,
		"block comments": strings.NewReplacer(" ON ", "/* it's -- on */ON ", " AS ", " AS/**/", ") STRICT", " /*/ [\n**/ ) STRICT").Replace,
	} {
		for _, kind := range []string{"sample", "node", "fold"} {
			t.Run(kind+", "+name, func(t *testing.T) {
				path := newPath(t)
				schema := schemas(path)[kind]
				if kind == "sample" {
					schema = withText(rowsSchema, rowsSchema.Text+strings.ReplaceAll(sampleObjects, " ON ", " -- old\n ON "))
				} else {
					oldFile(t, path, kind, 2, true)
				}
				if edit(schema.Text) == schema.Text {
					t.Fatal("the edit changed nothing")
				}
				if differs, rebuilt := compareWith(t, path, schema, edit(schema.Text)); differs != nil || rebuilt {
					t.Errorf("reported as different: %q; rebuilt by the upgrade: %t", differs, rebuilt)
				}
			})
		}
	}
}

func TestSchemaComparisonFindsRealChanges(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ old, new, want string }{
		{"-- one", "-- 1", "table note"},
		{"-- two", "-- 2", "view note_view"},
		{"/* three */", "", "view note_view"},
		{"-- four", "-- 4", "view note_view"},
		{"/* five */", "/* 5 */", "index note_body"},
		{"six seven", "six  seven", "view note_view"},
		{"-- eight", "-- 8", "trigger note_added"},
		{"- -1", "--1\n", "view note_view"},
		{"id INTEGER", "id /* a */ ANY /* b */", "table note"},
		{"(body)", "(body -- a\n, id)", "index note_body"},
		{"AFTER", "/* AFTER */", "trigger note_added"},
	} {
		text := rowsSchema.Text + strings.Replace(sampleObjects, c.old, c.new, 1)
		differs, rebuilt := compareWith(t, newPath(t), withText(rowsSchema, rowsSchema.Text+sampleObjects), text)
		if !slices.Equal(differs, []string{c.want}) || !rebuilt {
			t.Errorf("%q to %q: reported %q, want %s; rebuilt by the upgrade: %t", c.old, c.new, differs, c.want, rebuilt)
		}
	}
}

// The schema has no AUTOINCREMENT table, so there is no sqlite_sequence for the upgrade to update.
func TestUpgradeIgnoresKeywordsInComments(t *testing.T) {
	t.Parallel()
	compareWith(t, newPath(t), rowsSchema, strings.Replace(rowsSchema.Text, "data ANY,", "data ANY, more ANY, -- no AUTOINCREMENT\n", 1))
}

// A version may change what a column means and nothing but its comment.
func TestUpgradeFillsATableWhoseDefinitionIsUnchanged(t *testing.T) {
	t.Parallel()
	s := newStore(t, Options{})
	if err := errors.Join(s.Write(t.Context(), insert(1)), s.Close()); err != nil {
		t.Fatal(err)
	}
	schema := withText(rowsSchema, strings.Replace(rowsSchema.Text, "data ANY,", "data ANY, -- always 7\n", 1))
	s, err := Open(t.Context(), s.Path(), nextVersion(schema, Fill{"row.data": "7"}), Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if n := queryInt(t, s, "SELECT count(*) FROM row WHERE data = 7"); n != 1 {
		t.Errorf("%d rows were filled, want 1", n)
	}
}

// tokenCases maps SQL expressions to their tokens, which are separated by "·".
var tokenCases = map[string]string{
	"":                        "",
	"a/**/b":                  "a·b",
	"a -- b\r+ c\n\t+\f1":     "a·+·1",
	"a /*/ b /* c */*2":       "a·*·2",
	"a /* open":               "a",
	"a - -1--1":               "a·-·-·1",
	`'a''--' 'b\'--'`:         `'a''--'·'b\'`,
	`1 "a""/*", 2 [b'--]`:     `1·"a""/*"·,·2·[b'--]`,
	"1 `a``--`":               "1·`a``--`",
	"'open -- ":               "'open -- ",
	"x'00''b', x '00'":        "x'00'·'b'·,·x·'00'",
	"1.e+5-.5+1_0+0x1e+2. e5": "1.e+5·-·.5·+·1_0·+·0x1e·+·2.·e5",
	"t.a<=b||a->>'$'<>-1":     "t·.·a·<=·b·||·a·->>·'$'·<>·-·1",
	"1 größe$\xff\u00a0x":     "1·größe$\xff\u00a0x",
}

func TestSQLTokens(t *testing.T) {
	t.Parallel()
	for text, want := range tokenCases {
		if got := strings.Join(sqlTokens(text), "·"); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

// FuzzSQLTokens checks that comments between tokens change no token, and that SQLite compiles a valid query and its
// tokens to the same program. So two texts with equal tokens mean the same.
func FuzzSQLTokens(f *testing.F) {
	for text := range tokenCases {
		f.Add(text)
	}
	db := openPool("file::memory:?_dqs=0", 1)
	defer db.Close()
	if _, err := db.Exec("CREATE TABLE t (a, b, x)"); err != nil {
		f.Fatal(err)
	}
	compile := func(query string) (program string, err error) {
		rows, err := db.Query("EXPLAIN " + query)
		if err != nil {
			return "", err
		}
		defer rows.Close()
		for rows.Next() {
			var c [8]any
			if err := rows.Scan(&c[0], &c[1], &c[2], &c[3], &c[4], &c[5], &c[6], &c[7]); err != nil {
				return "", err
			}
			program += fmt.Sprintln(c[:7]) // the last column is a comment
		}
		return program, rows.Err()
	}
	f.Fuzz(func(t *testing.T, text string) {
		tokens := sqlTokens(text)
		for _, gap := range []string{" ", "/* ' -- */", " -- \" /*\n"} {
			if got := sqlTokens(strings.Join(tokens, gap)); !slices.Equal(got, tokens) {
				t.Fatalf("%q joined by %q became %q", tokens, gap, got)
			}
		}
		if strings.ContainsAny(text, ";\x00") { // a second statement would be executed, and NUL ends the text
			return
		}
		query := "SELECT " + text + "\nFROM t"
		want, err := compile(query)
		if err != nil {
			return
		}
		if got, err := compile(strings.Join(sqlTokens(query), " ")); err != nil || got != want {
			t.Fatalf("%q and its tokens %q compile differently: %v\n%s\n%s", text, tokens, err, want, got)
		}
	})
}
