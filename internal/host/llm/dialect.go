package llm

import "regexp"

// dialect is a set of ways in which requests deviate from the usual form, because the server needs that.
type dialect uint32

const (
	completionLimit dialect = 1 << iota // max_completion_tokens instead of max_tokens
	noStreamUsage                       // no stream_options
	noStream
	needsReasoning // every assistant message has reasoningField
	noStrict       // no strict in response_format
	noFormat       // no response_format
	callsNeedTools // a request without tools describes the earlier calls as text
)

func (d dialect) has(other dialect) bool { return d&other == other }

const formatError = `(?i)response.format|json.(schema|mode)|structured.output|grammar`

// dialectRequests holds the errors by which servers ask for each deviation. The first that matches applies.
var dialectRequests = []struct {
	dialect dialect
	pattern *regexp.Regexp
}{
	{completionLimit, regexp.MustCompile(`max_completion_tokens`)},
	{needsReasoning, regexp.MustCompile(`(?i)reasoning_content.{0,60}(passed back|missing)|missing.{0,20}reasoning_content`)},
	{noStreamUsage, regexp.MustCompile(`stream_options|include_usage`)},
	{noStream, regexp.MustCompile(`(?i)(support\w*|tools with|verified to|(unknown|unrecognized)[\w ]*)\W+stream(ing)?\b|` +
		`\bstream(ing)?\b[^.]{0,60}(not (\w+ )?(support|allow|implement|available|permit)|unsupported|disabled)`)},
	{callsNeedTools, regexp.MustCompile(`(?i)calling without .?tools|toolConfig field must be|must define .?tools`)},
	{noStrict, regexp.MustCompile(formatError + `|\bstrict\b`)},
	{noFormat, regexp.MustCompile(formatError)},
}

// askedFor returns the deviation that a failure asks for and d lacks, or 0.
func (d dialect) askedFor(f *failure) dialect {
	for _, r := range dialectRequests {
		if (f.is(rejected) || f.is(faulty)) && !d.has(r.dialect) && r.pattern.MatchString(f.text) {
			return r.dialect
		}
	}
	return 0
}
