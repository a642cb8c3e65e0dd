package postbody

import (
	"errors"
	"testing"
	"unicode/utf16"
)

func littleEndian(text string) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		b = append(b, byte(unit), byte(unit>>8))
	}
	return string(b)
}

func bigEndian(text string) string {
	b := []byte(littleEndian(text))
	for i := 0; i < len(b); i += 2 {
		b[i], b[i+1] = b[i+1], b[i]
	}
	return string(b)
}

func wantData(t *testing.T, contentType, body, want string) {
	t.Helper()
	if got, _, err := ToJSON(contentType, []byte(body)); string(got) != want || err != nil {
		t.Errorf("%s %q: got %s, %v; want %s", contentType, body, got, err, want)
	}
}

func TestFormWithAByteOrderMark(t *testing.T) {
	t.Parallel()
	const want = `{"city":"Köln 1","t":"☺😀"}` // in UTF-16, these symbols have the bytes of & and =

	for _, encode := range []func(string) string{littleEndian, bigEndian} {
		wantData(t, formType, encode("\ufeffcity=Köln+1&t=☺😀\r\n"), want)
		wantData(t, formType, encode("\ufeffcity=K%C3%B6ln%201&t=☺😀\x00"), want)
		wantData(t, formType, encode("\ufeffdoor open"), `"door open"`)

		for _, header := range []string{"", "Content-Type: text/plain\r\n", "Content-Type: text/plain; charset=utf-16\r\n"} {
			wantData(t, multipartType, parts("name=a\r\n"+header+"\r\n"+encode("\ufeffKöln")), `{"a":"Köln"}`)
		}
	}
	wantData(t, multipartType, parts("name=a\r\n\r\n\xff\xfe\x01"), `{"a":{"base64":"//4B"}}`)
	wantData(t, formType, "ab=\x00", `{"ab":""}`)
	wantData(t, formType, "a=1%00", `{"a":"1\u0000"}`)
}

func TestFormDeclaresItsCharset(t *testing.T) {
	t.Parallel()
	const yes = "\xc4\xc1"
	wantData(t, formType, "%C4=%C4%C1&_charset_=KOI8-R", `{"д":"да","_charset_":"KOI8-R"}`)
	wantData(t, formType+"; charset=utf-8", "a=да&_charset_=KOI8-R", `{"a":"да","_charset_":"KOI8-R"}`)
	wantData(t, formType+"; charset=koi8-r", "\ufeffa=да", `{"a":"да"}`)

	wantData(t, multipartType, parts("name=\"\xc4\"\r\n\r\n"+yes, "name=_charset_\r\n\r\nkoi8-r"), `{"д":"да","_charset_":"koi8-r"}`)
	wantData(t, multipartType+"; charset=koi8-r",
		parts("name=a\r\nContent-Type: text/plain; charset=utf-8\r\n\r\nä", `name=f; filename="`+yes+"\"\r\n\r\n"+yes),
		`{"a":"ä","f":{"filename":"да","base64":"xME="}}`)
	wantData(t, multipartType, parts("name=a\r\nContent-Type: text/plain; charset=utf-16\r\n\r\n"+littleEndian("да")), `{"a":"да"}`)
}

func TestRefusalOfACharsetNamesItsCause(t *testing.T) {
	t.Parallel()
	const wide = "; charset=utf-16"
	for want, cases := range map[error][][2]string{
		errNotUTF8: {
			{"application/json", "\"K\xf6ln\""},
			{"text/plain", "21 \xb0C"},
			{"text/plain; charset=utf-8", "21 \xb0C"},
			{"text/plain; charset=latin1", "\ufeff21 \xb0C"},
			{formType, "{\"a\":\"K\xf6ln\"}"},
			{formType, "K%F6ln=1"},
			{formType, "a=K%F6ln"},
			{formType, "a=K\xf6ln"},
			{formType, "ab=K%FE%FF%00%F6ln"},
			{multipartType, parts("name=a\r\nContent-Type: text/plain\r\n\r\n\xe4")},
			{multipartType, parts("name=f; filename=\"\xe4\"\r\n\r\n")},
		},
		errUnknownCharset: {
			{formType, "a=%FF&_charset_=unknown"},
			{"text/plain; charset=utf-32", "1\x00\x00\x00"},
			{multipartType, parts("name=a\r\nContent-Type: text/plain; charset=utf-32\r\n\r\n1\x00\x00\x00")},
		},
		errByteOrder: {
			{"text/plain" + wide, bigEndian("Köln")},
			{"application/json" + wide, bigEndian("[1]")},
		},
		errWideForm: {
			{formType + wide, "ab=12"},
			{formType + wide, littleEndian("a=1")},
			{formType + wide, littleEndian("\ufeffa=1")},
			{formType + "; charset=utf-32", "a%00%00%00=1%00%00%00"},
			{formType, "ab=12&_charset_=UTF-16"},
			{formType, "ab=%FE%FF%00%F6ln"}, // only the escapes are UTF-16
			{formType, littleEndian("a=1")},
			{formType, bigEndian("a=1")},
			{formType, littleEndian("\ufeffa=1") + "\x00\xd8"},
			{formType, "\xff\xfe\x00\x00a\x00\x00\x00=\x00\x00\x00"},
			{formType, "a%00=1"},
			{formType, "a=x%00y%00"},
			{multipartType + wide, parts("name=a\r\n\r\n12")},
			{multipartType, parts("name=a\r\n\r\n" + littleEndian("12"))},
		},
		ErrCharset: {
			{"text/plain", littleEndian("\ufeffa") + "\x00\xd8"},
			{"text/plain", "\xff\xfe\x00\x00a\x00\x00\x00"},
			{formType, "%FF%FE%00%00a%00%00%00="},
		},
	} {
		for _, c := range cases {
			if got, _, err := ToJSON(c[0], []byte(c[1])); !errors.Is(err, want) {
				t.Errorf("%s %q: got %s, %v; want %v", c[0], c[1], got, err, want)
			}
		}
	}
}
