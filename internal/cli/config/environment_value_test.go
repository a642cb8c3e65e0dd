package config

import (
	"os"
	"slices"
	"strings"
	"testing"
)

func TestVariablesAsPeopleWriteThem(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, name := range []string{`"old.db"`, "crlf.db\r", "my app"} {
		if err := os.WriteFile(name, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	const removed, rules = "were removed", "s/+=a/{1}|t/#=b"
	for _, c := range []struct{ flag, text, want, doubt string }{
		{"node", `"gw"`, "gw", ""},
		{"node", "'gw' \r", "gw", ""},
		{"node", `"gw" # the gateway`, "gw", ""},
		{"node", "gw\n", "gw", ""},
		{"node", `""`, "", ""},
		{"db", `"new.db"`, "new.db", removed},
		{"db", "new.db\r", "new.db", ""},
		{"db", `"old.db"`, `"old.db"`, "a file has that name"},
		{"db", "crlf.db\r", "crlf.db\r", "a file has that name"},
		{"broker-user", `"gw"`, "gw", removed},
		{"topic-root", `"acme"`, `"acme"`, "are kept"},
		{"data", `"text"`, `"text"`, ""},

		{"subscribe", "s/+=a/{1}\r\nt/#=b\n", rules, ""},
		{"subscribe", "#=a\n#/x=b", "#=a|#/x=b", ""},
		{"subscribe", "#s=a", "#s=a", ""},
		{"subscribe", "Living room/+=a", "Living room/+=a", ""},
		{"subscribe", `"s/+=a/{1}"`, "s/+=a/{1}", removed},
		{"subscribe", "s/+=a/{1}\n   t/#=b", rules, "indentation"},
		{"subscribe", "\"s/+=a/{1} \\\n\tt/#=b\"", rules, removed},
		{"subscribe", "- 's/+=a/{1}'\n\n# doors\n#u/+=c\n- \"t/#=b\" # all", rules, removed},
		{"subscribe", `"s/+=a/{1}\nt/#=b"`, rules, "quotes"},
		{"subscribe", `s/+=a/{1}\nt/#=b`, rules, ""},
		{"subscribe", `['s/+=a/{1}', 't/#=b']`, rules, "quotes"},
		{"subscribe", `[s/+=a/{1}]`, "s/+=a/{1}", ""},
		{"subscribe", `“s/+=a/{1}”`, "s/+=a/{1}", "quotes"},
		{"subscribe", `--subscribe s/+=a/{1}`, "s/+=a/{1}", removed},
		{"subscribe", "s/+=a/{1} t/#=b", rules, "was split"},
		{"subscribe", `"s/+=a/{1}", "t/#=b"`, rules, removed},
		{"subscribe", `["s/+=a/{1}", "t/#=b"]`, rules, removed},
		{"subscribe", `"s/+=a/{1}`, "s/+=a/{1}", "no closing quote"},
		{"approve", `"pay`, "pay", "no closing quote"},
		{"approve", "[pq]ay", "[pq]ay", ""},
		{"schedule", "'@every 1h=a/r'\n  0 6 * * *=a/s", "@every 1h=a/r|0 6 * * *=a/s", ""},

		{"app", `"python3 app.py"`, "python3 app.py", ""},
		{"app", `"python3 \"my app.py\""`, `python3 "my app.py"`, ""},
		{"app", `"python3" "app.py"`, `"python3" "app.py"`, ""},
		{"app", `"./my app"`, `"./my app"`, ""},
		{"tool", `a=exec:printf 'x\n'\nb=http://b`, `a=exec:printf 'x\n'|b=http://b`, ""},
		{"tool", "a=exec:./a --url=http://b\n  b=exec:./b", "a=exec:./a --url=http://b|b=exec:./b", ""},
		{"tool", "a=exec:./a b=exec:./b\n", "a=exec:./a b=exec:./b", "read as one"},
	} {
		repeatable := slices.Contains([]string{"subscribe", "approve", "schedule", "app", "tool"}, c.flag)
		v := readVariable(c.flag, c.text, repeatable)
		got, doubts := strings.Join(v.values, "|"), strings.Join(v.doubts, "|")
		if got != c.want || !strings.Contains(doubts, c.doubt) || (doubts == "") != (c.doubt == "") {
			t.Errorf("%s %q: got %q with the doubts %q, want %q with %q", c.flag, c.text, got, doubts, c.want, c.doubt)
		}
	}
}

func FuzzVariable(f *testing.F) {
	f.Add("\"s/+=a/{1}\\n - 't=b' # c\"")
	f.Add(`["a", 1]`)
	f.Fuzz(func(t *testing.T, text string) {
		for _, flag := range []string{"subscribe", "tool", "app"} {
			if v := readVariable(flag, text, true); slices.Contains(v.values, "") {
				t.Errorf("%s has an empty value: %q", flag, v.values)
			}
		}
		if v := readVariable("node", text, false); len(v.values) > 1 {
			t.Errorf("a single flag has the values %q", v.values)
		}
	})
}
