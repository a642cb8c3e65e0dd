package httpapi

import (
	"cmp"
	"errors"
	"mime"
	"net/http"
	"strings"
	"unicode/utf8"

	"postrider/executor"
	"postrider/internal/record/ingress"
	"postrider/internal/web/postbody"
)

// contentMode is the way in which a request carries its inputs.
type contentMode int

const (
	plainMode      contentMode = iota // the body is the input's data, in any format
	binaryMode                        // one CloudEvent, with its attributes in ce- headers and its data in the body
	structuredMode                    // one CloudEvent as a JSON object
	batchMode                         // a JSON array of CloudEvents
)

// contentModeOf determines the mode as the CloudEvents HTTP binding specifies: first by the content type, then by the header
// ce-specversion.
func contentModeOf(h http.Header) (contentMode, *Problem) {
	kind, params, err := mime.ParseMediaType(h.Get("Content-Type"))
	charset, hasCharset := params["charset"]
	isUTF8 := err == nil && (!hasCharset || strings.EqualFold(charset, "utf-8"))
	switch {
	case len(h.Values("Content-Type")) > 1:
		return 0, unsupported("Content-Type", "is given more than once")
	case kind == "application/cloudevents+json" && isUTF8:
		return structuredMode, nil
	case kind == "application/cloudevents-batch+json" && isUTF8:
		return batchMode, nil
	case strings.HasPrefix(kind, "application/cloudevents"):
		return 0, unsupported("Content-Type",
			"CloudEvents must be application/cloudevents+json or application/cloudevents-batch+json in UTF-8")
	case len(h.Values("Ce-Specversion")) > 0:
		return binaryMode, nil
	}
	return plainMode, nil
}

// unsupported returns a 415 for a header. why must be a constant, because it is logged.
func unsupported(header, why string) *Problem {
	p := NewProblem(http.StatusUnsupportedMediaType, "%s: %s", header, why)
	p.Field = header
	return p.because(p.Detail)
}

// convertedSize returns the bytes to reserve for a body's JSON form, in addition to the body.
func (m contentMode) convertedSize(h http.Header, body []byte) int64 {
	if m == structuredMode || m == batchMode || ingress.IsJSONType(h.Get("Content-Type")) && utf8.Valid(body) {
		return 0
	}
	return maxConvertedSize(int64(len(body)))
}

func maxConvertedSize(body int64) int64 { return min(body*int64(len(`\u0000`)), maxBody) }

// input converts a request with one input. request holds the values from the URL and the headers, and the body as Data.
func (m contentMode) input(request executor.Input, h http.Header) (executor.Input, *Problem) {
	switch m {
	case binaryMode:
		return binaryInput(request, h)
	case structuredMode:
		return structuredInput(request, request.Data)
	}
	return plainInput(request, h)
}

func plainInput(in executor.Input, h http.Header) (executor.Input, *Problem) {
	data, form, err := postbody.ToJSON(h.Get("Content-Type"), in.Data)
	switch {
	case errors.Is(err, postbody.ErrTooLarge):
		p := tooLarge()
		p.Detail = "data: " + err.Error()
		return in, p
	case errors.Is(err, postbody.ErrCharset):
		return in, unsupported("Content-Type", err.Error())
	case err != nil:
		return in, BadField("data", "%s", err).because(err.Error())
	}
	in.Type, in.Data, in.Attributes = cmp.Or(in.Type, "message"), data, plainAttributes(h, form)

	if in.ID == "" {
		in.ID = deliveryID(h)
		in.Webhook = in.ID != ""
	}
	if in.ID != "" && in.Run == "" {
		in.Run = ingress.PostedRunName(in.Agent, in.ID)
	}
	return in, nil
}
