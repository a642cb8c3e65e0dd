package record

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestOnlyATrueOriginalNameIsKept(t *testing.T) {
	t.Parallel()
	longest := strings.Repeat(".", MaxOriginalName)
	for text, kept := range map[string]bool{
		"Спальня": true, `a "b" \`: true, " ": true, longest: true,
		longest + ".": false, "lamp-1": false, "": false, NodeRun: false, "a\x1b[2J": false, "\xff": false,
	} {
		run := RunName(text)
		if got := OriginalName(run, text); (got != "") != kept || kept && !LooksDerived(run) {
			t.Errorf("%q has the original name %q", text, got)
		}
		if got := OriginalName(RunName("Küche"), text); got != "" {
			t.Errorf("another run accepts %q", got)
		}
	}
}

func FuzzOriginalNameInAnObject(f *testing.F) {
	for _, object := range []string{"", "{}", " { } ", "null", `{"agent":"a"}`, `{"original_name":5}`, "{\"a\":{}}\n"} {
		f.Add(object, "Спальня \"1\"")
	}

	f.Fuzz(func(t *testing.T, object, text string) {
		run := RunName(text)
		name := OriginalName(run, text)
		if got := ReadOriginalName(run, object); got != "" && got != name {
			t.Errorf("%s gives run %s the name %q", object, run, got)
		}

		var members map[string]json.RawMessage
		if name == "" || object != "" && json.Unmarshal([]byte(object), &members) != nil {
			return
		}
		named := WithOriginalName(object, name)
		stated := strings.Contains(strings.ToLower(object), "original_name") || strings.Contains(object, `\u`)
		if !json.Valid([]byte(named)) || !stated && ReadOriginalName(run, named) != name {
			t.Errorf("%s with %q is %s", object, name, named)
		}
	})
}
