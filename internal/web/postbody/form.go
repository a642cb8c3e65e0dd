package postbody

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"io"
	"mime/multipart"
	"unicode/utf8"

	"postrider/internal/rawjson"
	"postrider/internal/record/ingress"
)

// maxFields limits the fields of a form, each of which takes far more memory than its text.
const maxFields = 10_000

var errMultipart = errors.New("the multipart body is truncated or malformed, or Content-Type lacks its boundary")

// form collects the fields of a form. The zero value is empty.
type form struct {
	names        []string            // in the order of their first appearance
	values       map[string][][]byte // as JSON
	fields, size int

	payload []byte // the text of the field named payload
}

// add adds a field whose value is JSON.
func (f *form) add(name string, value []byte) error {
	if f.fields, f.size = f.fields+1, f.size+len(value); f.fields > maxFields || f.size > ingress.MaxInput {
		return ErrTooLarge
	}

	if f.values == nil {
		f.values = map[string][][]byte{}
	}
	if f.values[name] == nil {
		f.names = append(f.names, name)
	}
	f.values[name] = append(f.values[name], value)
	return nil
}

// addText adds a field whose value is text in charset.
func (f *form) addText(name string, text []byte, charset string) error {
	text, err := toUTF8(text, charset)
	if err != nil {
		return err
	}
	if text = guessUTF8(text); name == "payload" {
		f.payload = text
	}

	value, err := appendString(nil, text)
	if err != nil {
		return err
	}
	return f.add(name, value)
}

// wrapsJSON reports whether the form has JSON as its single field payload, as GitHub and others send it.
func (f *form) wrapsJSON() bool { return f.fields == 1 && isJSONContainer(f.payload) }

// data returns the form as a JSON object, in which a repeated field is an array. Wrapped JSON is returned as it is.
func (f *form) data() (object []byte, err error) {
	if f.wrapsJSON() {
		return f.payload, nil
	}

	object = []byte{'{'}
	for i, name := range f.names {
		if i > 0 {
			object = append(object, ',')
		}
		if object, err = appendString(object, []byte(name)); err != nil {
			return nil, err
		}

		if values := f.values[name]; len(values) == 1 {
			object = append(append(object, ':'), values[0]...)
		} else {
			object = rawjson.AppendList(object, ":", values, func(b, value []byte) []byte { return append(b, value...) })
		}
	}
	return append(object, '}'), nil
}

// isForm tells a URL-encoded form from the text and the files that curl sends with the same content type.
func isForm(body []byte) bool {
	name, _, found := bytes.Cut(body, []byte("="))
	return found && !bytes.ContainsAny(name, " \n<") && bytes.IndexByte(body, 0) < 0
}

func (f *form) encodedData(body []byte, charset string) (_ []byte, err error) {
	for field := range bytes.SplitSeq(bytes.TrimRight(body, "\r\n"), []byte("&")) {
		if len(field) == 0 {
			continue
		}

		name, value, _ := bytes.Cut(field, []byte("="))
		if name, err = toUTF8(unescapeForm(name), charset); err != nil {
			return nil, err
		}
		if err := f.addText(string(guessUTF8(name)), unescapeForm(value), charset); err != nil {
			return nil, err
		}
	}
	return f.data()
}

// unescapeForm keeps a percent sign that starts no escape, as in humidity=40%, which url.QueryUnescape refuses.
func unescapeForm(b []byte) []byte {
	text := make([]byte, 0, len(b))
	for i := 0; i < len(b); i++ {
		c := b[i]
		if c == '+' {
			c = ' '
		} else if c == '%' && i+2 < len(b) {
			var decoded [1]byte
			if _, err := hex.Decode(decoded[:], b[i+1:i+3]); err == nil {
				c, i = decoded[0], i+2
			}
		}
		text = append(text, c)
	}
	return text
}

func (f *form) multipartData(body []byte, boundary string) ([]byte, error) {
	for parts := multipart.NewReader(bytes.NewReader(body), boundary); ; {
		part, err := parts.NextPart()
		if err == io.EOF { //nolint:errorlint // a wrapped io.EOF means that the body is truncated
			return f.data()
		}
		if err != nil {
			return nil, errMultipart
		}

		content, err := io.ReadAll(part)
		if err != nil {
			return nil, errMultipart
		}
		if err := f.addPart(part, content); err != nil {
			return nil, err
		}
	}
}

// addPart adds a part of a multipart form. A file keeps its bytes, whatever its type.
func (f *form) addPart(part *multipart.Part, content []byte) error {
	name, contentType := string(guessUTF8([]byte(part.FormName()))), part.Header.Get("Content-Type")
	media, params := parseContentType(contentType)
	filename := part.FileName()
	if filename == "" && (ingress.IsTextType(media) || ingress.IsJSONType(media) || media == "" && utf8.Valid(content)) {
		return f.addText(name, content, params["charset"])
	}

	file := ingress.WrapBase64(contentType, base64.StdEncoding.EncodeToString(content))
	if filename != "" {
		file = append(append(rawjson.AppendField(nil, `{"filename":`, filename), ','), file[1:]...)
	}
	return f.add(name, file)
}
