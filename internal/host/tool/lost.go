package tool

import (
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
)

// A tool is often reached through an MCP proxy or a program such as curl. When that loses the tool's answer, it reports
// an ordinary error, and an agent that tried again would act twice. This file recognizes such reports, and
// endpoint.LostAnswer does so for HTTP.
//
// Treating every 503 or MCP error as uncertain would ask an operator about a tool's ordinary failures. A network
// failure counts unless its report shows that nothing was sent, because a needless question costs less than a repeated
// action.

var (
	// lostRequest matches a JSON-RPC error. A tool reports its own failures in a result, so general words are enough.
	lostRequest = regexp.MustCompile(`(?i)` + strings.Join([]string{
		`timed? ?out|deadline exceeded|request (was )?cancell?ed|no (response|answer|reply)`,
		`(connection|transport|stream|socket) (was |is )?(closed|reset|lost|terminat|ended|abort|hang up)|disconnected`,
		`(process|server|child) (failed|exited|died|crashed|terminated)`,
		`fetch failed|^terminated$|\beof\b|econnreset|broken pipe`,
	}, "|"))

	// refusedRequest matches the other uses that servers have for codeRequestTimeout.
	refusedRequest = regexp.MustCompile(`(?i)not found|unauthori[sz]ed|authenticat|forbidden|denied|rate limit`)

	// hiddenException matches all that Python's MCP servers may say about an unexpected exception, which includes a lost
	// answer. A deliberate ToolError keeps its text.
	hiddenException = regexp.MustCompile(`^(Error (executing|calling) tool [^\s:]+(:\s*|$))+$`)

	// invalidOutput matches the errors of the MCP SDKs for TypeScript and Go, which check a result after the tool has run.
	// The first has the same code as for invalid arguments.
	invalidOutput = regexp.MustCompile(`(^|: )(Output validation error|validating tool output): `)

	// lostResult matches a result with isError into which a proxy has put the message of an MCP SDK. A tool's own message
	// may mention a timeout too, so only those messages match.
	lostResult = regexp.MustCompile(`(?i)` + strings.Join([]string{
		`MCP error -32001|MCP server process failed|timed out while waiting for response`,
		`SSE stream (ended|failed|disconnected)|(upstream|HTTP) request timed out`,
		`(HTTP request failed: |Request error \()(Read|Write|RemoteProtocol)(Error|Timeout)`, // httpx
		`(^|MCP error -?\d+: |McpError: |Error calling tool \S+: )(connection closed|request (\S+ )?timed out)\.?$`,
	}, "|"))
)

const (
	// codeRequestTimeout comes from the TypeScript SDK. mcp-remote uses it for every failure of its connection.
	codeRequestTimeout = -32001

	codePythonRequestTimeout = 408
)

// lostByProxy reports whether a JSON-RPC error says that the call was forwarded and not answered.
func lostByProxy(err error) bool {
	e, ok := errors.AsType[*jsonrpc.Error](err)
	if !ok {
		return false
	}

	switch e.Code {
	case jsonrpc.CodeParseError, jsonrpc.CodeInvalidRequest, jsonrpc.CodeMethodNotFound, jsonrpc.CodeInvalidParams:
		return false
	case codePythonRequestTimeout:
		return true
	}
	return lostRequest.MatchString(e.Message) || lostByServer(e.Message) || lostByServer(string(e.Data)) ||
		e.Code == codeRequestTimeout && !refusedRequest.MatchString(e.Message)
}

// reportedOutcome returns the error of an MCP result, or an uncertain outcome if the tool may have acted all the same.
func reportedOutcome(err error) error {
	reported, ok := errors.AsType[*reportedError](err)
	switch {
	case !ok || reported.final:
		return finalIf(ok, err)
	case hiddenException.MatchString(reported.text):
		return uncertainf("the server hides the tool's exception, so the call may have run; see the server's log\n%s", reported.text)
	case invalidOutput.MatchString(reported.text):
		return resultRefused(reported.text)
	case lostByServer(reported.exact):
		return answerLost(reported.text)
	}
	return err
}

// lostByServer reports whether the text of an MCP error comes from a proxy or an HTTP client that has lost the answer.
func lostByServer(text string) bool {
	var ends outputEnds
	_, _ = ends.Write([]byte(text)) // never fails
	lost, _ := readReports(ends.String())
	return lost || lostResult.MatchString(strings.TrimSpace(ends.String()))
}

// answerLost returns an uncertain outcome. Listings show only the first line of its text.
func answerLost(report string) error {
	return uncertainf("the server reports a timeout or a lost connection, so the call may have run\n%s", report)
}

// resultRefused returns the uncertain outcome for a report that matches invalidOutput.
func resultRefused(report string) error {
	return uncertainf("the tool has run, but its server has refused the result\n%s", report)
}

const (
	exitWget    = 4   // a network failure
	exitNode    = 13  // a top-level await has never settled, as in some clients after a lost connection
	exitTimeout = 124 // timeout(1) has killed its command
	exitSSH     = 255 // ssh itself has failed, or a signal has ended the remote command
)

// curlLost lists the exit statuses of curl for a transfer that broke off or timed out.
var curlLost = []int{8, 16, 18, 28, 52, 55, 56, 61, 92, 95}

var (
	usesCurl = regexp.MustCompile(`\bcurl\b`)
	usesWget = regexp.MustCompile(`\bwget\b`)
	usesSSH  = regexp.MustCompile(`(^|[\s/;&|(])ssh\s`)
	usesNode = regexp.MustCompile(`\bnode(js)?\s|\.m?js\b`)
)

// lostByProgram reports whether a command has failed because it, or a program that it ran, lost the answer.
func lostByProgram(command string, code int, stderr, stdout string) bool {
	lost, refused := readReports(stderr, stdout)

	// With -s or -q they print nothing.
	silent := slices.Contains(curlLost, code) && usesCurl.MatchString(command) ||
		code == exitWget && usesWget.MatchString(command) || code == exitSSH && usesSSH.MatchString(command) ||
		code == exitNode && usesNode.MatchString(command)
	return lost || code == exitTimeout || silent && !refused
}
