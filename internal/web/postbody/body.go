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

	"postrider/internal/errcode"
	"postrider/internal/rawjson"
	"postrider/internal/record/ingress"
)

// Errors of ToJSON. No error of that function quotes the body.
var (
	ErrTooLarge = fmt.Errorf("must be at most %d bytes as JSON, and a form may have %d fields %s",
		ingress.MaxInput, maxFields, errcode.Fixed.Advice())
	ErrCharset = errors.New("the charset is unknown, or the body is not valid in it; send UTF-8")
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
	declaresJSON, charset := ingress.IsJSONType(media), params["charset"]
	switch {
	case len(body) == 0 && !declaresJSON:
		return []byte("null"), nil
	case media == "multipart/form-data":
		return f.multipartData(body, params["boundary"], charset)
	case media == formType:
		if text, ok := formFromUTF16(body); ok {
			return f.encodedData(text, onlyUTF8)
		}
		if narrow := ingress.TrimPadding(body); isWide(charset) && isForm(narrow) { // only its fields can be UTF-16
			return f.encodedData(narrow, declaredCharsets(body, charset))
		}
	}

	text, err := toUTF8(body, charset)
	wideForm := media == formType && (isWide(charset) || startsWideForm(body))
	if err != nil && (declaresJSON || ingress.IsTextType(media) || wideForm) {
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
		if isWide(charsetOf(body, charset)) {
			return f.encodedData(value, onlyUTF8)
		}
		return f.encodedData(ingress.TrimPadding(body), declaredCharsets(body, charset))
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

func appendString(dst, text []byte) ([]byte, error) {
	dst, fits := ingress.AppendString(dst, text)
	if !fits {
		return nil, ErrTooLarge
	}
	return dst, nil
}
