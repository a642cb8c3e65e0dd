package httpapi

import (
	"cmp"
	"mime"
	"net/http"
	"strings"

	"postrider/executor"
	"postrider/internal/record/ingress"
)

// contentMode is the way in which a request carries its inputs.
type contentMode int

const (
	plainMode      contentMode = iota // the body is the input's data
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
	delete(params, "charset")
	switch {
	case len(h.Values("Content-Type")) > 1, h.Get("Content-Encoding") != "":
	case kind == "application/cloudevents+json" && isUTF8:
		return structuredMode, nil
	case kind == "application/cloudevents-batch+json" && isUTF8:
		return batchMode, nil
	case strings.HasPrefix(kind, "application/cloudevents"): // another event format
	case len(h.Values("Ce-Specversion")) > 0:
		return binaryMode, nil
	case kind == "application/json" && isUTF8 && len(params) == 0:
		return plainMode, nil
	}
	p := NewProblem(http.StatusUnsupportedMediaType, "Content-Type must be application/json, application/cloudevents+json or "+
		"application/cloudevents-batch+json in UTF-8, unless the request has the header ce-specversion; Content-Encoding is not supported")
	p.Field = "Content-Type"
	return 0, p
}

// input converts a request with one input. request holds the values from the URL and the headers, and the body as Data.
func (m contentMode) input(request executor.Input, h http.Header) (executor.Input, *Problem) {
	switch m {
	case binaryMode:
		return binaryInput(request, h)
	case structuredMode:
		return structuredInput(request, request.Data)
	}
	request.Type, request.Data = cmp.Or(request.Type, "message"), ingress.TrimPadding(request.Data)
	return request, nil
}
