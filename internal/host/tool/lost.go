package tool

import (
	"errors"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
)

// A tool is often reached through an MCP proxy or a program such as curl. When that loses the tool's answer, it reports
// an ordinary error, and an agent that tried again would act twice. This file recognizes such reports, and
// endpoint.LostAnswer does so for HTTP.

// gatewayStatus matches the text in which a client quotes a gateway's status.
const gatewayStatus = `gateway time-?out|bad gateway|reset reason: (connection term|(remote|local) reset|protocol)|` +
	`(http( error)?|returned error:|server error) '?(50[24]|52[024])\b`

// clientLost matches the errors of Python's and Node's HTTP clients for a request that was sent and not answered. A tool that
// fails with one is itself the intermediary.
const clientLost = `server disconnected without sending a response|remote end closed connection without response|` +
	`read timed out|read operation timed out|\bReadTimeout\b|socket hang up|other side closed|headers timeout error`

var (
	// lostRequest matches a JSON-RPC error. A tool reports its own failures in a result, so general words are enough.
	lostRequest = regexp.MustCompile(`(?i)` + strings.Join([]string{
		gatewayStatus,
		`timed? ?out|deadline exceeded|request (was )?cancell?ed|no (response|answer|reply)`,
		`(connection|transport|stream|socket) (was |is )?(closed|reset|lost|terminat|ended|abort|hang up)|disconnected`,
		`(process|server|child) (failed|exited|died|crashed|terminated)`,
		`fetch failed|^terminated$|\beof\b|econnreset|broken pipe`,
	}, "|"))

	// refusedRequest matches the other uses that servers have for codeRequestTimeout.
	refusedRequest = regexp.MustCompile(`(?i)not found|unauthori[sz]ed|authenticat|forbidden|denied|rate limit`)

	// lostResult matches a result with isError into which a proxy has put the message of an MCP SDK. A tool's own message
	// may mention a timeout too, so only those messages match.
	lostResult = regexp.MustCompile(`(?i)` + strings.Join([]string{
		gatewayStatus,
		clientLost,
		`^Error executing tool \S+: timed out$`,
		`MCP error -32001|MCP server process failed|timed out while waiting for response`,
		`SSE stream (ended|failed|disconnected)|(upstream|HTTP) request timed out`,
		`(HTTP request failed: |Request error \()(Read|Write|RemoteProtocol)(Error|Timeout)`, // of httpx
		`(^|MCP error -?\d+: |McpError: |Error calling tool \S+: )(connection closed|request (\S+ )?timed out)\.?$`,
	}, "|"))
)

const (
	codeRequestTimeout       = -32001 // of the TypeScript SDK; mcp-remote uses it for every failure of its connection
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
	return lostRequest.MatchString(e.Message) || lostResult.MatchString(e.Message) || lostResult.Match(e.Data) ||
		e.Code == codeRequestTimeout && !refusedRequest.MatchString(e.Message)
}

// reportedOutcome returns the error of an MCP result, or an uncertain outcome if it is a proxy's report of a lost answer.
func reportedOutcome(err error) error {
	reported, ok := errors.AsType[*reportedError](err)
	if ok && !reported.final && lostResult.MatchString(reported.text) {
		return answerLost(reported.text)
	}
	return finalIf(ok && reported.final, err)
}

// answerLost returns an uncertain outcome. Listings show only the first line of its text.
func answerLost(report string) error {
	return uncertainf("the server reports a timeout or a lost connection, so the call may have run\n%s", report)
}

const (
	exitWget    = 4   // a network failure
	exitTimeout = 124 // timeout(1) has killed its command
	exitSSH     = 255 // ssh itself has failed, or a signal has ended the remote command
)

// curlLost lists the exit statuses of curl for a transfer that broke off or timed out.
var curlLost = []int{16, 18, 28, 52, 55, 56, 92}

var (
	usesCurl = regexp.MustCompile(`\bcurl\b`)
	usesWget = regexp.MustCompile(`\bwget\b`)
	usesSSH  = regexp.MustCompile(`(^|[\s/;&|(])ssh\s`)

	// lostTransfer matches what curl, ssh and HTTP clients print. A script that runs them may exit with any status.
	lostTransfer = regexp.MustCompile(`(?im)` + strings.Join([]string{
		`^curl: \((16|18|28|52|55|56|92)\)|^curl: \(22\).*: (408|50[234]|52[024])\b`, // -f hides who sent a 503
		clientLost,
		`^connection to \S+ closed by remote host|^client_loop: send disconnect|^read from remote host`,
		`^timeout, server \S+ not responding`,
	}, "|"))

	// neverSent matches their failures to connect or log in.
	neverSent = regexp.MustCompile(`(?i)` + strings.Join([]string{
		`failed to connect|(resolving|connection) timed out after|ssl connection timeout|connect tunnel failed`,
		`failed: connection refused|unable to resolve host`,
		`ssh: connect to host|could not resolve|permission denied \(|host key verification|kex_exchange|banner exchange`,
	}, "|"))
)

// lostByProgram reports whether a command has failed because it, or a program that it ran, lost the answer.
func lostByProgram(command string, waitErr error, stderr string) bool {
	exit, ok := errors.AsType[*exec.ExitError](waitErr)
	if !ok {
		return false
	}

	refused := false
	for line := range strings.Lines(stderr) {
		if neverSent.MatchString(line) {
			refused = true
		} else if lostTransfer.MatchString(line) {
			return true
		}
	}

	// With -s or -q they print nothing.
	code := exit.ExitCode()
	lost := slices.Contains(curlLost, code) && usesCurl.MatchString(command) ||
		code == exitWget && usesWget.MatchString(command) || code == exitSSH && usesSSH.MatchString(command)
	return code == exitTimeout || lost && !refused
}
