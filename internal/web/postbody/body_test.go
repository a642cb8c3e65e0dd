package postbody

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"unicode/utf8"

	"postrider/internal/rawjson"
	"postrider/internal/record/ingress"
)

const (
	multipartType = "multipart/form-data; boundary=b"
	unusualJSON   = " {\"n\": 9007199254740993, \"s\": \"a+b=%41&\\u00e4ü\", \"n\": 0.10}\n"
)

// parts returns a multipart body. Each part starts within its Content-Disposition header.
func parts(list ...string) (body string) {
	for _, part := range list {
		body += "--b\r\nContent-Disposition: form-data; " + part + "\r\n"
	}
	return body + "--b--\r\n"
}

var bodies = []struct{ contentType, body, want string }{
	{"application/json; version=1", unusualJSON, unusualJSON},
	{"application/vnd.api+json", unusualJSON, unusualJSON},
	{"application/json; charset", unusualJSON, unusualJSON},
	{"application/json; charset=ISO-8859-1", unusualJSON, unusualJSON},
	{"application/json; charset=utf8mb4", unusualJSON, unusualJSON},
	{"text/plain;charset=UTF-8", unusualJSON, unusualJSON},
	{"application/octet-stream", unusualJSON, unusualJSON},
	{formType, unusualJSON, unusualJSON},
	{"", "\ufeff" + unusualJSON + "\x00", unusualJSON},
	{"text/plain", "21.50", "21.50"},
	{formType, `"a=b"`, `"a=b"`},

	{"application/json; charset=iso-8859-1", "\"K\xf6ln\"", `"Köln"`},
	{"application/json; charset=GBK", "{\"\xd7\xb4\xcc\xac\":1}", `{"状态":1}`}, // these bytes are valid UTF-8 too
	{"text/plain; charset=ISO-8859-1", "[\"K\xf6ln\"]", `["Köln"]`},
	{"text/plain; charset=ISO-8859-1", "Köln", `"Köln"`},
	{"application/json", "\xff\xfe[\x001\x00]\x00", "[1]"},
	{"text/plain", "\xfe\xff\x00a", `"a"`},
	{"text/plain", "a\ufffd", "\"a\ufffd\""},
	{"application/json; charset=utf-16", "[\x001\x00]\x00", "[1]"},
	{formType, "\xff\xfe[\x001\x00]\x00", "[1]"},
	{"text/plain; charset=utf-16be", "\x00\xe4", `"ä"`},
	{"text/plain; charset=Shift_JIS", "\x89\xb7\x93x", `"温度"`},
	{"text/plain; charset=windows-1252", "21 \xb0C \x80", `"21 °C €"`},

	{"text/plain", "\ufeff[WARN] a=\"b\"\n", `"[WARN] a=\"b\"\n"`},
	{"text/plain", "a" + strings.Repeat("€", 50_000), `"a` + strings.Repeat("€", 50_000) + `"`},
	{"text/csv", "1", `"1"`},
	{"application/xml", "<a/>", `"<a/>"`},
	{"", "door open", `"door open"`},
	{formType, "door open, 1+1=2", `"door open, 1+1=2"`},
	{"", "", "null"},
	{formType, "", "null"},

	{"", "1\x00\x00\x00", `{"base64":"MQAAAA=="}`},
	{"image/jpeg", "\xff\xd8", `{"datacontenttype":"image/jpeg","base64":"/9g="}`},
	{"image/jpeg; charset=binary", "\xff\xd8", `{"datacontenttype":"image/jpeg; charset=binary","base64":"/9g="}`},
	{"application/octet-stream", "\xff\xfe\x01", `{"datacontenttype":"application/octet-stream","base64":"//4B"}`},
	{formType, "\xff=\x00\x01", `{"datacontenttype":"` + formType + `","base64":"/z0AAQ=="}`},

	{formType, "PASSKEY=0A1B&dateutc=2030-01-07+01:43:50&tempf=68.90&rain=0.000\r\n",
		`{"PASSKEY":"0A1B","dateutc":"2030-01-07 01:43:50","tempf":"68.90","rain":"0.000"}`},
	{formType, "a=1&&b&a=x%3D%2b=;y&h=40%&z=%zz%4", `{"a":["1","x=+=;y"],"b":"","h":"40%","z":"%zz%4"}`},
	{formType, "K%C3%B6ln=%C3%BC", `{"Köln":"ü"}`},
	{formType + "; charset=koi8-r", "a=%C4%C1&b=\xc4\xc1", `{"a":"да","b":"да"}`},
	{formType, "payload=%7B%22n%22%3A+0.10%7D", `{"n": 0.10}`},
	{formType, "payload=1", `{"payload":"1"}`},
	{formType, "payload=%7B%7D&a=1", `{"payload":"{}","a":"1"}`},

	{multipartType, parts("name=a\r\n\r\n1", "name=a\r\nContent-Type: text/plain; charset=latin1\r\n\r\n\xe4"), `{"a":["1","ä"]}`},
	{multipartType, parts("name=payload\r\nContent-Type: application/json\r\n\r\n" + unusualJSON), unusualJSON},
	{multipartType, parts("name=f; filename=a.txt\r\nContent-Type: text/plain\r\n\r\nhi", "name=g\r\n\r\n\xff"),
		`{"f":{"filename":"a.txt","datacontenttype":"text/plain","base64":"aGk="},"g":{"base64":"/w=="}}`},
}

func TestBodyBecomesJSON(t *testing.T) {
	t.Parallel()
	for _, c := range bodies {
		if got, _, err := ToJSON(c.contentType, []byte(c.body)); string(got) != c.want || err != nil {
			t.Errorf("%s %.80q: got %.200s, %v; want %.200s", c.contentType, c.body, got, err, c.want)
		}
	}
}

func TestUnusableBodyIsRefused(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		contentType, body string
		want              error
	}{
		{"text/plain; charset=unknown", "\xff", ErrCharset},
		{"text/plain; charset=shift_jis", "\x89", ErrCharset},
		{formType + "; charset=shift_jis", "a=\x89", ErrCharset},
		{multipartType, "1", errMultipart},
		{multipartType, strings.TrimSuffix(parts("name=a\r\n\r\n1"), "--b--\r\n"), errMultipart},
		{formType, strings.Repeat("a=&", maxFields+1), ErrTooLarge},
		{"text/plain", strings.Repeat("\x01", ingress.MaxInput/6+1), ErrTooLarge},
		{"image/png", strings.Repeat("x", ingress.MaxInput/4*3), ErrTooLarge},
	} {
		if _, _, err := ToJSON(c.contentType, []byte(c.body)); !errors.Is(err, c.want) {
			t.Errorf("%s %.80q: got %v, want %v", c.contentType, c.body, err, c.want)
		}
	}
}

// The result is JSON unless the body was meant as JSON, and a JSON object in UTF-8 never changes.
func FuzzToJSON(f *testing.F) {
	for _, c := range bodies {
		f.Add(c.contentType, []byte(c.body[:min(len(c.body), 1000)]))
	}
	f.Fuzz(func(t *testing.T, contentType string, body []byte) {
		data, _, err := ToJSON(contentType, body)
		if err != nil {
			return
		}

		media, params := parseContentType(contentType)
		meantAsJSON := ingress.IsJSONType(media) || media == formType && startsLikeJSON(data) && bytes.ContainsAny(body, "{")
		if !meantAsJSON && (!rawjson.Valid(data) || !utf8.Valid(data)) {
			t.Errorf("%q is not JSON", data)
		}
		if isJSONContainer(body) && params["charset"] == "" && !bytes.Equal(data, body) {
			t.Errorf("JSON became %q", data)
		}
	})
}

func TestOnlyTheFieldsOfAFormAreMarked(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		contentType, body string
		want              bool
	}{
		{formType, "tempf=68.90", true},
		{multipartType, parts("name=a\r\n\r\n1"), true},
		{formType, `{"tempf":"68.90"}`, false},
		{formType, `payload={"tempf":"68.90"}`, false},
		{"text/plain", "tempf=68.90", false},
	} {
		if _, got, err := ToJSON(c.contentType, []byte(c.body)); got != c.want || err != nil {
			t.Errorf("%s %q: got %t, %v", c.contentType, c.body, got, err)
		}
	}
}
