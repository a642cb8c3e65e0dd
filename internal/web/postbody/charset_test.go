package postbody

import (
	"errors"
	"net/url"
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

func TestFormInUTF16(t *testing.T) {
	t.Parallel()
	const want = `{"city":"Köln 1","t":"☺😀"}` // these symbols have the bytes of & and =

	for _, encode := range []func(string) string{littleEndian, bigEndian} {
		for _, mark := range []string{"", "\ufeff"} {
			escape := func(text string) string { return url.QueryEscape(encode(mark + text)) }
			for _, label := range []string{"", "; charset=UTF-16", "; charset=utf-16le", "; charset=utf-16be", "; charset=utf16"} {
				wantData(t, formType+label, encode(mark+"city=Köln+1&t=☺😀\r\n"), want)
				wantData(t, formType+label, encode(mark+"city=K%C3%B6ln%201&t=☺😀\x00"), want)
				wantData(t, formType+label, escape("city")+"="+escape("Köln 1")+"&"+escape("t")+"="+escape("☺😀"), want)
			}
			wantData(t, formType+"; charset=utf-16", encode(mark+"温度=1"), `{"温度":"1"}`)
			wantData(t, formType+"; charset=utf-16", encode(mark+"door open"), `"door open"`)

			for _, header := range []string{"", "Content-Type: text/plain\r\n", "Content-Type: text/plain; charset=utf-16\r\n"} {
				wantData(t, multipartType, parts("name=a\r\n"+header+"\r\n"+encode(mark+"Köln")), `{"a":"Köln"}`)
			}
		}
	}
	wantData(t, formType, "a=%FF%FEx%00&b=x%00y%00", `{"a":"x","b":"xy"}`)
	wantData(t, multipartType, parts("name=a\r\n\r\n\xff\xfe\x01"), `{"a":{"base64":"//4B"}}`)
	wantData(t, formType, "ab=\x00", `{"ab":""}`)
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
	wantData(t, multipartType+"; charset=utf-16be", parts("name=ab\r\n\r\n"+bigEndian("да")), `{"ab":"да"}`)
	wantData(t, multipartType, parts("name=f; filename=\"\xe4\"\r\n\r\n"), `{"f":{"filename":"ä","base64":""}}`)
}

func TestFormWithDoubtfulCharsetIsRefused(t *testing.T) {
	t.Parallel()
	const wide = "; charset=utf-16"
	for _, c := range [][2]string{
		{formType + wide, "a=12"},
		{formType + wide, "ab=12"},
		{formType + wide, "a=K\xf6"},
		{formType, "ab=12&_charset_=UTF-16"},
		{formType + wide, "ab=K%FE%FF%00%F6ln"}, // only the escapes are UTF-16
		{formType, "ab=%FE%FF%00%F6ln"},
		{formType + wide, littleEndian("a=K%F6%00ln")},
		{formType + wide, littleEndian("a=%34%04")},
		{formType + wide, littleEndian("a=1") + "2"},
		{formType, littleEndian("\ufeffa=1") + "\x00\xd8"},
		{formType, "a%00=1"},
		{formType + "; charset=utf-32", "a\x00\x00\x00=\x00\x00\x00"},
		{formType + "; charset=utf-32", "a%00%00%00=1%00%00%00"},
		{formType, "%FF%FE%00%00a%00%00%00="},
		{formType, "\xff\xfe\x00\x00a\x00\x00\x00=\x00\x00\x00"},
		{formType, "a=%FF&_charset_=unknown"},
		{multipartType + wide, parts("name=a\r\n\r\n12")},
		{multipartType, parts("name=a\r\nContent-Type: text/plain; charset=utf-32\r\n\r\n1\x00\x00\x00")},
	} {
		if got, _, err := ToJSON(c[0], []byte(c[1])); !errors.Is(err, ErrCharset) {
			t.Errorf("%s %q: got %s, %v", c[0], c[1], got, err)
		}
	}
}
