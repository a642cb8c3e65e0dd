package setup

import (
	"regexp"
	"strings"
)

// knownCause matches the phrases that explain most outages. None of them has room for a secret.
var knownCause = regexp.MustCompile(`\b(connection refused|connection reset|no such host|no route to host|` +
	`network is unreachable|(?:exit )?status \d{1,3}|certificate signed by unknown authority|certificate has expired|` +
	`i/o timeout|timed out|not found|not executable|permission denied|no such file or directory|` +
	`no longer declares the agent)\b`)

// Cause summarizes the error of an agent or a tool, or returns "" for an empty one. The error itself must not be
// stored, because a program or a service may repeat a secret in any form.
func Cause(text string) string {
	if text == "" {
		return ""
	}

	cause := knownCause.FindString(text)
	if cause == "" {
		return "see the log"
	}
	if strings.HasPrefix(cause, "not ") && strings.Contains(text, "command ") {
		return "command " + cause
	}
	return cause
}
