package rawjson

import (
	"encoding/json"
	"strings"
	"testing"
)

const items = `{"step":1,"data":"a]}"},{"step":2,"data":[1]}`

func FuzzValidAfter(f *testing.F) {
	nested := func(depth int) string { return strings.Repeat("[", depth) + strings.Repeat("]", depth) }
	for _, kept := range []string{`"j":[` + items, `"j":[` + items + `,1`, `"j":[` + items + `],"k":[`} {
		for _, head := range []string{`{"n":22,`, `{"n":,`, `["n":2,`, `{"n":2{`, `{`, `{"n":"`} {
			for _, tail := range []string{`]}`, `,{}]}`, `,]}`, `,1]} `, `]}}`, `2]}`, `],"x":1}`, `}}`, ``} {
				f.Add(`{"n":1,`, head, kept, tail)
			}
		}
	}
	for _, heads := range [][2]string{{`{"n":1,"next":{},`, `{"n":1,`}, {`{"n":1,`, `{"n":1,"next":{},`}, {`{"n":1,`, `{"n":1,"next":{,`}} {
		f.Add(heads[0], heads[1], `"journal":[`+items, `,{}]}`)
	}
	for depth := MaxDepth - 3; depth <= MaxDepth; depth++ {
		f.Add(`{"n":1,`, `{"n":2,`, `"j":[`+items, `,`+nested(depth)+`]}`)
		f.Add(`{"n":1,`, `{"n":`+nested(depth)+`,`, `"j":[`+items, `]}`)
	}

	f.Fuzz(func(t *testing.T, oldHead, head, kept, tail string) {
		previous, next := []byte(oldHead+kept+"]}"), []byte(head+kept+tail)
		valid := ValidAfter(next, previous) // must not panic, whatever previous is
		if !json.Valid(previous) || Depth(previous) == MaxDepth {
			return
		}
		if valid != json.Valid(next) {
			t.Errorf("%q after %q: accepted %v, encoding/json %v", next, previous, valid, !valid)
		}

		got, _ := SkipMemberAfter(next, 0, previous)
		if want, _ := skipValue(next, 0, MaxDepth-1); got != want {
			t.Errorf("%q after %q: ends at %d, want %d", next, previous, got, want)
		}
	})
}

func TestOldItemsAreNotParsedAgain(t *testing.T) {
	const kept = `"journal":[` + items + `,unparsed,{}`
	for _, head := range []string{`{"v":4,"open":[],`, `{"v":4,`, `{"v":4,"open":[],"next":{},`} {
		if !ValidAfter([]byte(head+kept+`,{}]}`), []byte(`{"v":4,"open":["a"],`+kept+`]}`)) {
			t.Errorf("the whole value was parsed after %s", head)
		}
	}
}

func TestListsThatLoseItemsAreNotParsedAgain(t *testing.T) {
	const a, b, c = `{"id":"a"}`, `{"id":"b"}`, `{"id":"c"}`
	state := func(waiting, open, added string) []byte {
		return []byte(`{"v":unparsed,"waiting":[` + waiting + `],"open":[` + open + `],"journal":[` + items + added + `]}`)
	}

	previous := state(`"call","call","call"`, a+","+b+","+c, "")
	for _, open := range []string{b + "," + c, a + "," + c, a + "," + b} {
		if !ValidAfter(state(`"call","call"`, open, ",{}"), previous) {
			t.Errorf("the state with %s was parsed", open)
		}
	}
}

func TestValidAfterAnyRemoval(t *testing.T) {
	const previous = `{"w":["a,","b[","c\",\"d"],"k":"x","o":[{"i":["e"],"j":",{"},{"i":"[\"f\","}],"j":[{"s":1},{"s":"t"}]}`
	for start := range len(previous) {
		for end := start; end <= len(previous); end++ {
			next := []byte(previous[:start] + previous[end:])
			if valid := json.Valid(next); ValidAfter(next, []byte(previous)) != valid {
				t.Errorf("%s: encoding/json says %v", next, valid)
			}
		}
	}
}
