package query

import "regexp"

// stepErrorPrefix matches the start of a step error, which names the agent, the step and the run.
var stepErrorPrefix = regexp.MustCompile(`^agent [A-Za-z0-9_-]+, step [^ ]+(?: of [^ ]+)?: `)

// Cause returns a step error without the prefix that names the agent, the step and the run. It is for output that already
// identifies the run. Other text is returned unchanged.
func Cause(lastError string) string { return stepErrorPrefix.ReplaceAllString(lastError, "") }
