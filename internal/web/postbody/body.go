// Package postbody converts the body of an HTTP request that is not a CloudEvent to an input's data. JSON is kept byte
// for byte, and forms, text and files become JSON, as the table in docs/reference/http.md describes.
package postbody

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"mime"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"postrider/internal/rawjson"
	"postrider/internal/record/ingress"
)

// Errors of ToJSON. No error of that function quotes the body.
var (
	ErrTooLarge = fmt.Errorf("must be at most %d bytes as JSON, and a form may have %d fields", ingress.MaxInput, maxFields)
	ErrCharset  = errors.New("the charset is unknown, or the body is not valid in it")
)

const formType = "application/x-www-form-urlencoded"

// ToJSON converts a body. Many clients send a default content type, so JSON is recognized under any type. A body that
// is meant as JSON is returned even if it is invalid, so that storing it reports the syntax error. fields reports
// whether the data is the object of a form's fields.
func ToJSON(contentType string, body []byte) (data []byte, fields bool, err error) {
	var f form
	data, err = convert(contentType, body, &f)
	if err == nil && len(data) > ingress.MaxInput {
		return nil, false, ErrTooLarge
	}
	return data, f.fields > 0 && !f.wrapsJSON(), err
}

func convert(contentType string, body []byte, f *form) ([]byte, error) {
	media, params := parseContentType(contentType)
	declaresJSON := ingress.IsJSONType(media)
	switch {
	case len(body) == 0 && !declaresJSON:
		return []byte("null"), nil
	case media == "multipart/form-data":
		return f.multipartData(body, params["boundary"])
	}

	text, err := toUTF8(body, params["charset"])
	if err != nil && (declaresJSON || ingress.IsTextType(media)) {
		return nil, err
	}
	if err != nil { // binary data that starts like a byte order mark, or has a charset such as "binary"
		text = body
	}
	if ingress.IsTextType(media) {
		text = guessUTF8(text)
	}

	value := ingress.TrimPadding(text)
	isDefault := media == "" || media == "text/plain" || media == formType
	switch {
	case declaresJSON, isJSONContainer(value):
		return value, nil
	case isDefault && utf8.Valid(value) && rawjson.Valid(value) && (media != "" || len(value) == len(text)):
		return value, nil // without a type, a digit followed by NULs is more likely a binary number
	case media == formType && startsLikeJSON(value):
		return value, nil // curl -d with a syntax error
	case media == formType && isForm(value):
		return f.encodedData(ingress.TrimPadding(body), params["charset"]) // escapes stand for bytes of the charset
	case ingress.IsTextType(media), isDefault && utf8.Valid(text) && bytes.IndexByte(text, 0) < 0:
		return appendString(nil, text)
	}
	return ingress.WrapBase64(contentType, base64.StdEncoding.EncodeToString(body)), nil
}

// parseContentType is mime.ParseMediaType, except that it ignores invalid parameters.
func parseContentType(contentType string) (media string, params map[string]string) {
	_, params, _ = mime.ParseMediaType(contentType)
	media, _, _ = strings.Cut(contentType, ";")
	return strings.ToLower(strings.TrimSpace(media)), params
}

// isJSONContainer reports whether b is a JSON object or array.
func isJSONContainer(b []byte) bool {
	i := rawjson.SkipSpace(b, 0)
	return i < len(b) && (b[i] == '{' || b[i] == '[') && rawjson.Valid(b) && utf8.Valid(b)
}

func startsLikeJSON(b []byte) bool {
	b = rawjson.TrimSpace(b)
	return bytes.HasPrefix(b, []byte("{")) || bytes.HasPrefix(b, []byte("[{"))
}

// toUTF8 decodes b by its byte order mark, or else by charset. Without either, it returns b unchanged, valid or not.
func toUTF8(b []byte, charset string) ([]byte, error) {
	switch {
	case bytes.HasPrefix(b, []byte("\ufeff")):
		return b[len("\ufeff"):], nil
	case bytes.HasPrefix(b, []byte("\xff\xfe")):
		b, charset = b[2:], "utf-16le"
	case bytes.HasPrefix(b, []byte("\xfe\xff")):
		b, charset = b[2:], "utf-16be"
	case charset == "":
		return b, nil
	}

	from, err := htmlindex.Get(charset)
	switch {
	case err != nil && utf8.Valid(b), from == unicode.UTF8:
		return b, nil
	case err != nil:
		return nil, ErrCharset
	case from == charmap.Windows1252: // also ISO-8859-1 and ASCII, which some libraries declare for any text
		return guessUTF8(b), nil
	}

	if text, ok := decode(b, from); ok {
		return text, nil
	}
	return nil, ErrCharset
}

// decode reports false if it had to replace invalid bytes.
func decode(b []byte, from encoding.Encoding) (text []byte, ok bool) {
	text, _, err := transform.Append(from.NewDecoder(), newUTF8Buffer(b), b)
	if err == nil && bytes.ContainsRune(text, utf8.RuneError) { // the sender may have written that character
		encoded, err := from.NewEncoder().Bytes(text)
		return text, err == nil && bytes.Equal(encoded, b)
	}
	return text, err == nil
}

// newUTF8Buffer returns room for b in UTF-8, where a byte outside ASCII may take three. A buffer that grew to that size
// would leave several times as much garbage.
func newUTF8Buffer(b []byte) []byte {
	size := len(b) + utf8.UTFMax
	for _, c := range b {
		if c >= utf8.RuneSelf {
			size += 2
		}
	}
	return make([]byte, 0, size)
}

// guessUTF8 reads text that is not UTF-8 as Windows-1252, like a browser. It loses no byte.
func guessUTF8(b []byte) []byte {
	if utf8.Valid(b) {
		return b
	}

	text := newUTF8Buffer(b)
	for _, c := range b {
		r := charmap.Windows1252.DecodeByte(c)
		if r == utf8.RuneError {
			r = rune(c)
		}
		text = utf8.AppendRune(text, r)
	}
	return text
}

func appendString(dst, text []byte) ([]byte, error) {
	dst, fits := ingress.AppendString(dst, text)
	if !fits {
		return nil, ErrTooLarge
	}
	return dst, nil
}
