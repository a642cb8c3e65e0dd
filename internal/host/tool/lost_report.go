package tool

import (
	"regexp"
	"strings"
	"sync"
)

// This file reads the errors that HTTP clients and ssh print. A network failure counts as a lost answer unless its
// report shows that the request was not sent. TestRecordedErrorsOfHTTPClients has the output of the real clients.

// anyOf compiles its patterns at their first use, which saves every command a few milliseconds at its start.
func anyOf(patterns ...string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`(?im)` + strings.Join(patterns, "|")) })
}

// quotedStatus returns a pattern for the ways in which clients and programs quote one of the HTTP statuses.
func quotedStatus(codes string) string {
	return `(\bhttp(/[\d.]+)?|status(.?code)?|response code|error|returned|responded( with)?|failed)[ :='"(]+(` + codes + `)\.?([^\w.]|$)|` +
		`\b(` + codes + `)( (server|client) error|, message=)`
}

const (
	label        = `(error|exception|fail|timeout|cannot|could not|unable)[^:\n]*(: *|\()["']?` // such as "payment failed: "
	messageStart = `(^|` + label + `)`
	messageEnd   = `("?$|["'][,})]|\])`
)

var (
	gatewayStatus = `gateway time-?out|bad gateway|reset reason: (connection term|(remote|local) reset|protocol)|` +
		quotedStatus(`408|499|50[24]|52[024]`)

	// brokenResponse matches failures that can only follow a request.
	brokenResponse = anyOf(
		gatewayStatus,

		// The response is missing or incomplete.
		`(server|remote).?disconnected|(remote end|peer|other side) closed|socket hang up|server aborted`,
		`\bread (operation )?timed out|\bReadTimeout|(headers|body).?timeout.?error|timeout on reading`,
		`IncompleteRead|premature.close|ended prematurely|payload is not completed|content-length mismatch`,
		`maxContentLength size|invalid (json )?response body|RawResponseMessage\(|body length does not match`,

		// It is malformed.
		`(bad|illegal|malformed).?status.?line|(invalid|illegal)[a-z ]*chunk.?(size|length|header)|expected HTTP/`,
		`(RemoteProtocol|ChunkedEncoding|ContentDecoding|ClientPayload|HTTPParser)Error|\bHPE_[A-Z]|not match the HTTP/`,
		`decode content-encoding|received HTTP/0\.9|`+messageStart+`HTTP/1\.[01] ?\d{0,2}$`,

		// HTTP/2 has ended the stream.
		`<(StreamReset|ConnectionTerminated)|(stream|session) closed with error code|HTTP/2:? (stream|"?GOAWAY)`,

		// curl, wget and ssh. With -f, curl hides who sent a 503.
		`^curl: \((8|16|18|28|52|55|56|61|92|95)\)|^curl: \(22\).*: 503\b`,
		`no data received\.|read error \(.*\) in headers|(read error|connection closed) at byte`,
		`^connection to \S+ closed by remote host|^client_loop: send disconnect|^read from remote host`,
		`^timeout, server \S+ not responding`,
	)

	// refusedEarly matches the exceptions to brokenResponse, such as curl's status 28 while it connects.
	refusedEarly = anyOf(
		`^curl: .*(failed to connect|(resolving|connection) timed out after|connection timeout|connect tunnel failed)`,
		`REFUSED_STREAM`,
	)

	// networkFailure matches failures that can happen before or after a request. A single word such as "aborted" must be
	// the whole message, because a tool's own errors use these words too.
	networkFailure = anyOf(
		`\bE(CONNRESET|CONNABORTED|(SOCKET)?TIMEDOUT|PIPE)\b|UND_ERR_SOCKET|reset by peer|\] broken pipe|BrokenPipeError`,
		`connection (aborted|broken|timed out)|fetch failed|due to a network error|(^|[ (]|httpx\d?\.)(Read|Write)(Error|Timeout)\b`,
		`SSL routines|\[SSL[:\]]|EOF occurred in violation|incorrect header check|while decompressing data|end-of-stream marker`,
		`(request|response|network|socket) time(d )?out\b|timeout (of \d+ms|awaiting)|TimeoutError(\(\))?$`,
		`\bAbortError|(operation|request|stream) (was |has been )?aborted|aborted a request|promise was canceled`,
		messageStart+`((?-i:terminated|aborted|canceled)|timed out)`+messageEnd,
		label+`timeout`+messageEnd,
		`(^|((?-i:Error)|failed|tool \S+): )unexpected end of file$`, // zlib's message, not a shell's
	)

	// brokenJSON matches the errors of JSON parsers for a gateway's page or a truncated body. If a response has no
	// length, only the parser notices that it was cut.
	brokenJSON = anyOf(
		`(unterminated string|expecting ).*: line \d+ column \d+ \(char|JSONDecodeError\(|decode JSON with unexpected mimetype`,
		`unexpected end of JSON|\b(unterminated|expected) .* in JSON at position|unexpected token '?<.*JSON`,
	)

	// noMessage matches an error that was printed and says next to nothing, like the timeouts of asyncio and httpx.
	noMessage = anyOf(`\A(\r?\n|timeout\s*)\z`, `(error|exception|failed)[^:\n]*: +\r?\n?\z`, `\^\n+\{\}\n+Node\.js`)

	// neverSent matches a failure to resolve a name, to connect or to log in.
	neverSent = anyOf(
		`connection.?refused|\bE(CONNREFUSED|NOTFOUND|AI_AGAIN)\b|(?-i:\bconnect E[A-Z]+ )|cannot connect to host \S+ ssl`,
		`\b(Connect|NewConnection|Pool)(Error| ?Timeout)|timeout awaiting '(lookup|connect|secureConnect)`,
		`connection timeout to host|^connecting to \S+( \S+)?\.\.\. failed: |^curl: \((7|35)\)|urlopen error.* timed out`,
		`(could not|unable to) resolve|(invalid|parse) URL|bad port|unknown scheme`,
		`certificate (verify|has expired)|(self.signed|issuer|first) certificate|ERR_TLS_CERT`,
		`handshake (failure|operation)|before secure TLS connection|wrong.version.number`,
		`ssh: connect to host|permission denied \(|host key verification|kex_exchange|banner exchange`,
	)

	// rejected matches a service's own refusal, whose explanation may contain any words.
	rejected = anyOf(quotedStatus(`4\d\d`), `invalid (argument|param|config)|validation error`)

	// In a Python traceback, the functions show how far a request has come, whatever the exception is.
	readingFrame    = regexp.MustCompile(`, in (getresponse|_receive_response_\w+)$|http/client\.py", line \d+, in read\w*$`)
	connectingFrame = regexp.MustCompile(`, in (connect|_?create_connection|connect_tcp|do_handshake|start_tls)$`)

	// redirectMarks show that a service has answered a request before the one that failed.
	redirectMarks = []string{"in resolve_redirects", "in http_error_302", "redirect_location", "_isRedirect: true", "[following]"}
)

// readReports examines the output of a tool that has failed. refused means that some request was not sent. That proves
// nothing about the other errors in the output, as from a loop that retries.
func readReports(outputs ...string) (lost, refused bool) {
	var unparsed, answered, redirected bool
	for _, output := range outputs {
		for _, r := range splitReports(output) {
			unsent, failed, declined := r.connecting, false, false
			for _, line := range r.messages {
				switch {
				case refusedEarly().MatchString(line):
					unsent = true
				case brokenResponse().MatchString(line):
					return true, refused
				case neverSent().MatchString(line):
					unsent = true
				case rejected().MatchString(line):
					declined = true
				case networkFailure().MatchString(line):
					failed = true
				case brokenJSON().MatchString(line):
					unparsed = true
				}
			}

			if r.reading || failed && !unsent && !declined {
				return true, refused
			}
			refused, answered = refused || unsent, answered || declined
		}

		for _, mark := range redirectMarks {
			redirected = redirected || strings.Contains(output, mark)
		}
	}

	all := strings.Join(outputs, "")
	empty := noMessage().MatchString(all[max(len(all)-200, 0):])
	return redirected && refused || !answered && (unparsed || empty && !refused), refused
}

// A report is one error with its causes.
type report struct {
	messages []string

	// connecting and reading are inferred from the frames of the report's traceback.
	connecting, reading bool
}

var (
	pythonFrame = regexp.MustCompile(`^File ".*", line \d+`)
	pythonChain = regexp.MustCompile(`^(During handling of the above|The above exception was)`)

	// nodeDetail matches a stack frame, and the nested fields and list items in the dump of an error.
	nodeDetail = regexp.MustCompile(`^(\s+at |\s{4,}(\w+: |\[?Symbol\(|['\[\]{}]|\d+,))`)
	nodeCause  = regexp.MustCompile(`^\s+\[?(cause|code|message|\w*Error)\]?: `)
)

// splitReports splits output into errors. It omits source code and dumped settings, which name errors that have not
// happened.
func splitReports(output string) []report {
	reports := []report{{}}
	frameIndent, chained := -1, false

	lines := strings.Split(output, "\n")
	for i, line := range lines {
		text := strings.TrimLeft(line, " \t|") // an exception group has a margin
		indent := len(line) - len(text)
		if text = strings.TrimSpace(text); text == "" || frameIndent >= 0 && indent > frameIndent {
			continue
		}

		link := pythonChain.MatchString(text)
		if indent == 0 && frameIndent < 0 && !chained && !link {
			reports = append(reports, report{})
		}
		frameIndent, chained = -1, link

		switch r := &reports[len(reports)-1]; {
		case pythonFrame.MatchString(text):
			frameIndent = indent
			r.connecting = r.connecting || connectingFrame.MatchString(text)
			r.reading = r.reading || readingFrame.MatchString(text)
		case i+1 < len(lines) && strings.TrimSpace(lines[i+1]) == "^": // Node.js shows the line that has thrown
		case !nodeDetail.MatchString(line) || nodeCause.MatchString(line):
			r.messages = append(r.messages, text)
		}
	}
	return reports
}

// outputEnds is a writer that keeps both ends of an output. Python prints an error's message last, but Node.js prints it
// first, and may add a very long dump.
type outputEnds struct {
	head, tail []byte
}

const outputEndSize = 32 << 10

func (o *outputEnds) Write(b []byte) (int, error) {
	n := min(len(b), outputEndSize-len(o.head))
	o.head = append(o.head, b[:n]...)

	o.tail = append(o.tail, b[max(n, len(b)-outputEndSize):]...)
	if extra := len(o.tail) - outputEndSize; extra > 0 {
		o.tail = o.tail[:copy(o.tail, o.tail[extra:])]
	}
	return len(b), nil
}

func (o *outputEnds) String() string { return string(o.head) + string(o.tail) }
