package ingress

import (
	"encoding/base64"
	"reflect"
	"strings"
	"testing"

	"postrider/internal/rawjson"
)

var paddings = [][2]string{{"\ufeff", ""}, {"", "\x00"}, {"", "\x00\x00\x00"}, {"\ufeff", "\x00\r\n"}}

func TestPaddedJSONArrivesAsTextAndAsJSON(t *testing.T) {
	t.Parallel()
	in := newIngress(t, "a=x")
	const value = "{\"t\": 21.50}\n"
	for _, pad := range paddings {
		payload := pad[0] + value + pad[1]
		text := string(rawjson.AppendField(nil, `{"topic":"a","text":`, payload))
		got := decodeOne(t, in, "a", payload)
		if want := text + `,"json":` + value + `,"retained":false}`; string(got.Data) != want {
			t.Errorf("got  %q\nwant %q", got.Data, want)
		}
		if got, want := string(WithoutJSONCopy(got.Data)), text+`,"retained":false}`; got != want {
			t.Errorf("without the copy: %q, want %q", got, want)
		}
	}
	for _, data := range []string{`{"topic":"a","json":1,"retained":false}`, `{"topic":"a","text":"1\u0000","json":2,"retained":false}`, `[]`} {
		if got := string(WithoutJSONCopy([]byte(data))); got != data {
			t.Errorf("%s became %s", data, got)
		}
	}
}

func TestJSONCopyIsLeftOutIfItCannotBeDelivered(t *testing.T) {
	t.Parallel()
	in := newIngress(t, "a=x")
	for name, payload := range map[string]string{
		"large":       `"` + strings.Repeat("x", MaxInput/2) + "\"\x00",
		"deep":        strings.Repeat("[", rawjson.MaxDepth) + strings.Repeat("]", rawjson.MaxDepth) + "\x00",
		"NUL inside":  "1\x002",
		"only a mark": "\ufeff",
	} {
		got := decodeOne(t, in, "a", payload)
		if want := string(rawjson.AppendField(nil, `{"topic":"a","text":`, payload)) + `,"retained":false}`; got.Fault != "" || string(got.Data) != want {
			t.Errorf("%s: %.80q, fault %q", name, got.Data, got.Fault)
		}
	}
}

func TestPaddedCloudEventIsRecognized(t *testing.T) {
	t.Parallel()
	in, r := newIngress(t, "a=counter"), command()
	r.Key.Tenant = "acme"
	external := event(`,"toagent":"counter","subject":"s","data":1`)
	for _, c := range [][2]string{{"a", external}, {agentInbox, external}, {nodeInbox, external}, {nodeInbox, string(r.AppendCloudEvent(nil))}} {
		want := decodeOne(t, in, c[0], c[1])
		for _, pad := range paddings {
			if got := decodeOne(t, in, c[0], pad[0]+c[1]+pad[1]); got.Fault != "" || !reflect.DeepEqual(got, want) {
				t.Errorf("%s with %q:\ngot  %+v\nwant %+v", c[0], pad, got, want)
			}
		}
	}
}

func TestPaddedJSONInBase64IsDecoded(t *testing.T) {
	t.Parallel()
	in := newIngress(t)
	for _, c := range []struct{ contentType, content, want string }{
		{"application/json", "\ufeff21.50\x00", `21.50`}, {"", "\ufeff{}\x00", `{}`}, {"", "1\x00", `{"base64":"MQA="}`},
	} {
		got := decodeOne(t, in, agentInbox, event(`,"datacontenttype":"`+c.contentType+`","data_base64":"`+base64.StdEncoding.EncodeToString([]byte(c.content))+`"`))
		if string(got.Data) != c.want {
			t.Errorf("%q: got %s, fault %q", c.content, got.Data, got.Fault)
		}
	}
}
