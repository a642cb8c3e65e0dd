package config

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func isRepeatable(flag string) bool {
	return slices.Contains([]string{"subscribe", "approve", "schedule", "app", "tool", "tool-header"}, flag)
}

func TestVariablesAsPeopleWriteThem(t *testing.T) {
	t.Parallel()
	const rules = "s/+=a/{1}|t/#=b"
	for _, c := range []struct{ flag, text, want string }{
		{"node", `"gw"`, "gw"},
		{"node", "'gw' \r", "gw"},
		{"node", "gw\n", "gw"},
		{"node", `""`, ""},
		{"db", `"new.db"`, "new.db"},
		{"db", "new.db\r", "new.db"},
		{"broker-user", `"gw"`, "gw"},
		{"topic-root", "\"acme\"\r", `"acme"`},
		{"broker-client-id", "gw ", "gw "},
		{"data", `"text" # 1`, `"text" # 1`},

		{"subscribe", "", ""},
		{"subscribe", "s/+=a/{1}\r\n\nt/#=b\n", rules},
		{"subscribe", "#=a\n#/x=b", "#=a|#/x=b"},
		{"subscribe", "#s=a", "#s=a"},
		{"subscribe", "Living room, left/+=a", "Living room, left/+=a"},
		{"subscribe", "site=1/+=a", "site=1/+=a"},
		{"subscribe", `"s/+=a/{1}"`, "s/+=a/{1}"},
		{"subscribe", "s/+=a/{1}\n   t/#=b", rules},
		{"subscribe", "'s/+=a/{1}'\n\"t/#=b\"", rules},
		{"subscribe", `"s/+=a/{1}\nt/#=b"`, rules},
		{"subscribe", `s/+=a/{1}\nt/#=b`, rules},
		{"subscribe", `["s/+=a/{1}", "t/#=b"]`, rules},
		{"subscribe", `["- site=1, room=2/+=a"]`, "- site=1, room=2/+=a"},
		{"approve", "[pq]ay", "[pq]ay"},
		{"schedule", "'@every 1h=a/r'\n  0 6 * * *=a/s", "@every 1h=a/r|0 6 * * *=a/s"},

		{"app", `"python3 app.py"`, "python3 app.py"},
		{"app", `"python3 \"my app.py\""`, `python3 "my app.py"`},
		{"app", `"python3" "app.py"`, `"python3" "app.py"`},
		{"app", `["'./my app'"]`, `'./my app'`},
		{"app", `exec "./my app"`, `exec "./my app"`},
		{"tool", `a=exec:printf 'x\n'\nb=http://b`, `a=exec:printf 'x\n'|b=http://b`},
		{"tool", "a=exec:./a --url=http://b\n  b=exec:./b", "a=exec:./a --url=http://b|b=exec:./b"},
		{"tool", "a=exec:./a b=exec:./b\n", "a=exec:./a b=exec:./b"},
	} {
		values, err := readVariable(c.flag, c.text, isRepeatable(c.flag))
		if got := strings.Join(values, "|"); got != c.want || err != nil {
			t.Errorf("%s %q: got %q, %v; want %q", c.flag, c.text, got, err, c.want)
		}
	}
}

// Each flag would accept these values, with a meaning that their author did not intend.
func TestVariableWithForeignSyntaxIsRefused(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ flag, text, want string }{
		{"db", `"a.db" # the database`, "a comment after its quotes"},
		{"token-file", `“token”`, "curly quotes"},
		{"approve", `"pay`, "line 1 has no closing quote"},
		{"approve", "pay\n- refund", "line 2 starts with a list marker"},
		{"approve", "--approve=pay", "the flag's name"},
		{"approve", "pay\n# refund", "line 2 is a comment"},
		{"approve", "pay\n'refund' # too", "line 2 has curly quotes, or a comment"},
		{"approve", "\"pay \\\n\trefund\"", "line 1 ends with a backslash"},
		{"tool-header", "- a=Authorization: hunter2", "list marker"},
		{"subscribe", `“s/+=a/{1}”`, "curly quotes"},
		{"subscribe", `--subscribe s/+=a/{1}`, "the flag's name"},
		{"subscribe", "s/1=a t/#=b", "a list of rules"},
		{"subscribe", "s/1=a,t/#=b", "a list of rules"},
		{"subscribe", "s/1=a;\nt/#=b", "a list of rules"},
		{"subscribe", `"s/+=a/{1}", "t/#=b"`, "a list of rules"},
		{"subscribe", `['s/+=a/{1}', 't/#=b']`, "a list of rules"},
		{"subscribe", `[s/+=a/{1}]`, "a list of rules"},
	} {
		values, err := readVariable(c.flag, c.text, isRepeatable(c.flag))
		if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s %q: got %q, %v; want an error with %q", c.flag, c.text, values, err, c.want)
		}
	}
}

func TestVariableNeverLeavesADatabaseBehind(t *testing.T) {
	t.Chdir(t.TempDir())
	apply := func() (db string, err error) {
		c := &cobra.Command{}
		c.Flags().StringVar(&db, "db", "", "")
		AllowVariables(c.Flags(), "db")
		err = ApplyEnvironment(c)
		return db, err
	}

	for _, name := range []string{`"a.db"`, "a.db\r", "a.db ", "a.db"} {
		t.Setenv("POSTRIDER_DB", name)
		if db, err := apply(); db != "a.db" || err != nil {
			t.Errorf("%q without such a file: got %q, %v", name, db, err)
		}

		if err := os.WriteFile(name, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := apply()
		if refused := err != nil && strings.Contains(err.Error(), "quotes or white space"); refused != (name != "a.db") {
			t.Errorf("%q with such a file: got %v", name, err)
		}
	}
}

func FuzzVariable(f *testing.F) {
	f.Add("\"s/+=a/{1}\\n - 't=b' # c\"")
	f.Add(`["a", 1]`)
	f.Fuzz(func(t *testing.T, text string) {
		for _, flag := range []string{"subscribe", "tool", "app"} {
			if values, _ := readVariable(flag, text, true); slices.Contains(values, "") {
				t.Errorf("%s has an empty value: %q", flag, values)
			}
		}
		if values, _ := readVariable("node", text, false); len(values) > 1 {
			t.Errorf("a single flag has the values %q", values)
		}
	})
}
