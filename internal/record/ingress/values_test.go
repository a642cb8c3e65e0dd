package ingress

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"postrider/internal/record"
)

func TestJSONPayloadHasTheExactBytes(t *testing.T) {
	t.Parallel()
	in := Ingress{Node: "n", Rules: []Rule{{Filter: "a/+", Agent: "a"}}}
	for payload, onlyJSON := range map[string]bool{
		"\t1": true, "1\r\n": true, "1.10": true, "4712E003": true, `"\u0041"`: true, "{\n  \"json\": [1 ]\n}\n": true,
		"": false, "ON": false, "1\x00": false, "\xff": false,
	} {
		got := JSONPayload(in.Decode(`a/","json":2`, []byte(payload), false)[0].Data)
		if onlyJSON && string(got) != payload || !onlyJSON && got != nil {
			t.Errorf("%q became %q", payload, got)
		}
	}

	for _, data := range []string{"", "null", `{"topic":"a"}`, `{"json":1}`} {
		if got := JSONPayload([]byte(data)); got != nil {
			t.Errorf("%s has the payload %q", data, got)
		}
	}
}

func TestTypesAreValidInACloudEvent(t *testing.T) {
	t.Parallel()
	stored := WithTypes(CommandAttributes(Sender{}, "", 0), []byte(" {\r\n\t\"py\": \"ü \x7f\u0085\U0001ffff\"}\n"))
	if err := record.CheckText(stored); err != nil {
		t.Error(err)
	}

	var got map[string]string
	a, err := ParseAttributes(stored)
	if json.Unmarshal(a.Types, &got) != nil || !reflect.DeepEqual(got, map[string]string{"py": "ü \x7f\u0085\U0001ffff"}) {
		t.Errorf("%s has the types %q, error %v", stored, got, err)
	}
}

func TestLargeTypesStayOnTheirNode(t *testing.T) {
	t.Parallel()
	plain := CommandAttributes(Sender{ID: `,"types":`}, "", 0)
	large := WithTypes(plain, []byte(`{"py":"`+strings.Repeat("x", 2*MaxAttributes)+`"}`))
	if _, err := ParseAttributes(large); err != nil {
		t.Error(err)
	}
	if got := FitTypes(large, MaxInput); got != plain {
		t.Errorf("an older node would get %.100s", got)
	}

	const extension = `{"extensions":{"a":1,"types":{}}}`
	if got := FitTypes(extension, 0); got != extension {
		t.Errorf("an extension named types became %s", got)
	}
}
