package agenthost

import (
	"bytes"
	"regexp"

	"postrider/agent"
)

var (
	// printedObject matches the start of an object as Python, Node.js and Go print it for debugging: empty, or with a first key
	// that is not in double quotes.
	printedObject = regexp.MustCompile(`^\{\s*(\}?\s*$|'|\w+:)`)

	// printedReply matches a reply that was printed in one of those forms. It has an ID, and then a field that a request lacks.
	printedReply = regexp.MustCompile(`^\s*\{\s*'?id'?: *['"][^'"]*['"]\s*(\}|, *'?(state|events|commands|messages|cancel|next|error)'?:)`)
)

// meantAsJSON reports whether a line belongs to the protocol: it starts with a brace, and is not debug output.
func meantAsJSON(line []byte) bool {
	line = bytes.TrimLeft(line, " \t\r")
	return bytes.HasPrefix(line, []byte(`{"`)) || bytes.HasPrefix(line, []byte("{")) && !printedObject.Match(line)
}

// handleText logs a line of plain text. The line may have been meant as the reply, so the step in flight keeps it for its
// error. A reply inside the line is never accepted, because it cannot be told from a debug copy of a draft.
func (p *process) handleText(line []byte) {
	if line = bytes.TrimRight(line, " \t\r"); len(line) == 0 {
		return
	}
	p.logLine(fromStdout, p.stepInFlight(), string(line[:min(len(line), maxLogLine)]))

	p.mu.Lock()
	c := p.call
	if !p.invoked { // the first step is about to be sent
		p.startupText = &textLine{quoted: quote(line)}
	}
	p.mu.Unlock()
	if c == nil {
		return
	}

	hasID := bytes.Contains(line, []byte(c.id))
	if kept := c.text.Load(); hasID || kept == nil || !kept.hasID {
		c.text.Store(&textLine{quote(line), hasID})
	}
	if hasID && printedReply.Match(line) {
		select {
		case c.notJSON <- quote(line):
		default:
		}
	}

	if brace := bytes.IndexByte(line, '{'); hasID && brace > 0 && !p.warnedOfPrefix {
		if r, err := agent.DecodeReply(line[brace:]); err == nil && r.ID == c.id {
			p.warnedOfPrefix = true
			p.log.Warn("a reply after plain text on the same line is ignored; end debug output with a newline", "line", quote(line))
		}
	}
}
