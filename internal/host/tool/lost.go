package tool

import (
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
)

// An MCP result with isError, and the exit status of an idempotent program, count as a failure. But such a tool is often
// reached through a proxy or a program such as curl. When that loses the answer, it reports an ordinary error, and an agent
// that tried again would act twice. This file recognizes such reports, and endpoint.LostAnswer does so for HTTP.
//
// A network failure counts unless its report shows that nothing was sent, because a needless question costs less than a
// repeated action.

var (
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

// refusedRequest reports whether a JSON-RPC error says that the request was invalid, so that no tool has received it.
func refusedRequest(err error) bool {
	e, ok := errors.AsType[*jsonrpc.Error](err)
	return ok && slices.Contains([]int64{
		jsonrpc.CodeParseError, jsonrpc.CodeInvalidRequest, jsonrpc.CodeMethodNotFound, jsonrpc.CodeInvalidParams,
	}, e.Code)
}

// reportedOutcome returns the error of an MCP result, or an uncertain outcome if the tool may have acted all the same.
func reportedOutcome(err error) error {
	reported, ok := errors.AsType[*reportedError](err)
	switch {
	case !ok:
		return err
	case reported.final:
	case hiddenException.MatchString(reported.text):
		return uncertainWith("the server hides the tool's exception, so the call may have run; see the server's log", reported.text)
	case invalidOutput.MatchString(reported.text):
		return resultRefused(reported.text)
	case lostByServer(reported.exact):
		return uncertainWith("the server reports a timeout or a lost connection, so the call may have run", reported.text)
	}
	return failed(reported.final, err)
}

// lostByServer reports whether the text of an MCP error comes from a proxy or an HTTP client that has lost the answer.
func lostByServer(text string) bool {
	var ends outputEnds
	_, _ = ends.Write([]byte(text)) // never fails
	lost, _ := readReports(ends.String())
	return lost || lostResult.MatchString(strings.TrimSpace(ends.String()))
}

// resultRefused returns the uncertain outcome for a report that matches invalidOutput.
func resultRefused(report string) error {
	return uncertainWith("the tool has run, but its server has refused the result", report)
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
