package series

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
)

const document = `{"t": 21.50, "K\u00fcche": {"a.b": [1, null, {"x/\"<b>": "-3e2"}]}, "": 7, "text": " +4.5 ", "t2": 1, "t2": 2,
	"on": true, "none": null, "huge": 1e999, "nan": "NaN", "inf": "-Inf", "id": "0x1p2", "empty": "", "\ud800": 1, "unit": "5 V"}`

func TestFieldsAndTheirValues(t *testing.T) {
	want := map[string]string{
		"t": "21.50", `Küche["a.b"][0]`: "1", `Küche["a.b"][2]["x/\"<b>"]`: "-3e2", `[""]`: "7", "text": "+4.5", "t2": "2",
	}
	fields, got := Fields{}, map[string]string{}
	fields.Add([]byte(document))
	for path := range fields {
		f, err := ParseField(path)
		if err != nil {
			t.Fatal(err)
		}
		n, _ := f.In([]byte(document))
		got[path] = n.Text
	}
	if !maps.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}

	for _, path := range []string{"", "missing", "none", "huge", "t.x", "t[0]", `Küche["a.b"][1]`, `Küche["a.b"][3]`, "[0]"} {
		f, _ := ParseField(path)
		if n, ok := f.In([]byte(document)); ok {
			t.Errorf("%q has the value %v", path, n)
		}
	}
}

func TestAWholeDocumentCanBeANumber(t *testing.T) {
	for _, data := range []string{"21.5", ` "21.5"`, "21.5\n"} {
		fields := Fields{}
		if n, _ := (Field{}).In([]byte(data)); n.Value != 21.5 || !fields.Add([]byte(data)) || !fields[""] {
			t.Errorf("%q has the value %v and the fields %v", data, n, fields)
		}
	}
}

func TestALargeTableDoesNotHideOtherFields(t *testing.T) {
	var rows []string
	for i := range 5000 {
		rows = append(rows, fmt.Sprintf(`"row%d":%d`, i, i))
	}
	fields := Fields{}
	fields.Add([]byte(`{"table":{` + strings.Join(rows, ",") + `},"total":1}`))
	if len(fields) != MaxFields || !fields["total"] {
		t.Errorf("%d fields; total is listed: %t", len(fields), fields["total"])
	}
}

func TestBadPathsAreRefused(t *testing.T) {
	for _, path := range []string{"a..b", "a.", "a[", "a[-1]", "a[x]", `a["b"`, `a["b]`, "a.b.c.d.e.f.g.h.i"} {
		if f, err := ParseField(path); err == nil {
			t.Errorf("%q is the field %v", path, f)
		}
	}
}

func FuzzField(f *testing.F) {
	f.Add([]byte(document), `Küche["a.b"][2]`)
	f.Add([]byte(`[[1,"2"],{"a":`), "[0][1]")
	f.Fuzz(func(t *testing.T, data []byte, path string) {
		fields := Fields{}
		fields.Add(data)
		for listed := range fields {
			if field, err := ParseField(listed); err != nil || field.String() != listed {
				t.Errorf("%q is parsed as %q: %v", listed, field, err)
			}
		}

		field, err := ParseField(path)
		if err != nil {
			return
		}
		if again, err := ParseField(field.String()); err != nil || !slices.Equal(again, field) {
			t.Errorf("%q is printed as %q: %v", path, field, err)
		}
		if n, ok := field.In(data); ok {
			if _, err := json.Marshal(n.Value); err != nil || math.IsNaN(n.Value) {
				t.Errorf("%v is not finite", n)
			}
		}
	})
}
