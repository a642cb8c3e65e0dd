package tool

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"

	"postrider/internal/host/subprocess"
	"postrider/internal/retry"
)

// closeGrace is the time between closing stdin and SIGTERM.
const closeGrace = 2 * time.Second

// process is the link to a stdio server. It replaces the SDK's stdio transport, which ends the connection, and with it every
// call in flight, after one line of plain text or one oversized message.
type process struct {
	session  *session
	child    *subprocess.Process
	incoming chan jsonrpc.Message
	writing  chan struct{} // a lock for stdin
	outgoing chan []byte   // passes the lock writing to writeStdin
	eof      chan struct{} // stdout has ended
	closing  chan struct{}
	close    func()
	writer   sync.WaitGroup
	logLimit subprocess.LogLimit
	lastLine string // the last line of stderr; valid once the child is done
	pinged   bool   // decodeImportOutput has sent its ping

	requests atomic.Int64 // counts the calls of the method request
	direct   sync.Map     // the exchanges of the method request, keyed as in tap.waiting
}

// exitError reports that a stdio server has stopped.
type exitError struct{ text string }

func (e *exitError) Error() string { return e.text }

func startProcess(c *session) (link, error) {
	cmd, err := c.server.stdioCommand()
	if err != nil {
		return nil, err
	}

	p := &process{
		session: c, incoming: make(chan jsonrpc.Message), writing: make(chan struct{}, 1), outgoing: make(chan []byte, 1),
		eof: make(chan struct{}), closing: make(chan struct{}),
	}
	p.close = sync.OnceFunc(func() { close(p.closing) })
	o := subprocess.Options{ReadStdout: p.readStdout, ReadStderr: p.readStderr, KillGrace: killGrace}
	if p.child, err = subprocess.Start(cmd, o); err != nil {
		return nil, fmt.Errorf("start the program: %w", err)
	}
	c.child = p.child
	if c.server.app != nil {
		c.server.app.link = p
		c.server.app.onStart(p.child.PID)
	}
	p.writer.Go(p.writeStdin)
	return p, nil
}

func (s *server) stdioCommand() (*exec.Cmd, error) {
	if s.app == nil {
		return s.program(s.env)
	}
	cmd := subprocess.ShellCommand(s.command)
	cmd.Env = s.env
	return cmd, nil
}

func (p *process) Write(ctx context.Context, msg jsonrpc.Message) error {
	frame, err := jsonrpc.EncodeMessage(msg)
	if err != nil {
		return err
	}
	if err := p.write(ctx, append(frame, '\n')); err != nil {
		return err
	}
	exchangeOf(ctx).sent.Store(true)
	return nil
}

// write sends a line. After an error, none of it was sent. The part that does not fit into the pipe goes to writeStdin, so
// that a caller who gives up never leaves half a message there.
func (p *process) write(ctx context.Context, frame []byte) error {
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case p.child.HasExited(), retry.Closed(p.eof):
		return p.exitError()
	case retry.Closed(p.closing):
		return errClosed
	}

	select {
	case p.writing <- struct{}{}:
	case <-p.eof:
		return p.exitError()
	case <-p.closing:
		return errClosed
	case <-ctx.Done():
		return ctx.Err()
	}

	if n := p.child.TryWrite(frame); n < len(frame) {
		p.outgoing <- frame[n:]
	} else {
		<-p.writing
	}
	return nil
}

func (p *process) writeStdin() {
	for {
		select {
		case frame := <-p.outgoing:
			_, _ = p.child.Stdin.Write(frame) // Read reports a server that has exited, and probe one that does not answer
			<-p.writing
		case <-p.closing:
			return
		}
	}
}

func (p *process) Read(ctx context.Context) (jsonrpc.Message, error) {
	select {
	case msg := <-p.incoming:
		return msg, nil
	case <-p.eof:
		return nil, p.exitError()
	case <-p.closing:
		return nil, io.EOF
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// exitError waits briefly for the exit status of a server whose output has ended.
func (p *process) exitError() error {
	select {
	case <-p.child.Done:
	case <-time.After(closeGrace):
		return &exitError{"the process closed its stdout"}
	}
	text := "the process exited (" + p.child.Status() + ")"
	if p.lastLine != "" && !retry.Closed(p.session.established) { // later lines may repeat the arguments of a call
		text += ": " + p.lastLine
	}
	return &exitError{text}
}

func (p *process) Close() error {
	p.close()
	return nil
}

func (p *process) SessionID() string { return "" }

func (p *process) opened(string) {}

// release asks the server to exit by closing its stdin, and then kills whatever remains of its process group.
func (p *process) release() {
	killCtx := p.session.server.killCtx
	_ = p.child.Stdin.Close()
	select {
	case <-p.child.Exited:
	case <-time.After(closeGrace):
	case <-killCtx.Done():
	}
	p.child.Kill(killCtx)
	p.writer.Wait()
	p.logLimit.Flush()
}

func (p *process) readStdout(stdout io.Reader) {
	defer close(p.eof)
	for r := bufio.NewReaderSize(stdout, 64<<10); ; {
		line, tail, err := readLine(r, p.session.server.maxFrame)
		if msg := p.decode(line, tail); msg != nil && !p.deliver(msg) {
			select {
			case p.incoming <- msg:
			case <-p.closing:
			}
		}
		if err != nil {
			return
		}
	}
}

// An unreadable reply is recognized by an ID at the start or at the end of its top-level object.
var (
	idAtStart = regexp.MustCompile(`^\{\s*(?:"jsonrpc"\s*:\s*"2\.0"\s*,\s*)?"id"\s*:\s*(\d+)\s*,`)
	idAtEnd   = regexp.MustCompile(`,\s*"id"\s*:\s*(\d+)\s*(?:,\s*"jsonrpc"\s*:\s*"2\.0"\s*)?\}\s*$`)
	replyHead = regexp.MustCompile(`^\{\s*(?:"(?:jsonrpc|id)"\s*:[^,]*,\s*)*"(?:result|error)"`)
)

// replyID returns the ID of a reply of which only the two ends are known.
func replyID(start, end []byte) (id jsonrpc.ID, ok bool) {
	m := idAtStart.FindSubmatch(start)
	if m == nil {
		m = idAtEnd.FindSubmatch(end)
	}
	if m == nil || !replyHead.Match(start) {
		return id, false
	}

	n, _ := strconv.ParseFloat(string(m[1]), 64)
	id, _ = jsonrpc.MakeID(n)
	return id, true
}

// decode returns the message in a line of stdout, or nil if there is none. tail is set if the line was cut off.
func (p *process) decode(line, tail []byte) jsonrpc.Message {
	line = bytes.TrimSpace(bytes.TrimPrefix(line, []byte(bom)))
	if tail == nil {
		if msg, err := jsonrpc.DecodeMessage(line); err == nil {
			return msg
		}
		if c := p.session; c.server.app != nil && !retry.Closed(c.established) {
			return p.decodeImportOutput(line)
		}

		// An app writes nothing else to stdout. Without a reply, its function would count as running forever.
		if id, ok := replyID(line, nil); ok && p.session.server.app != nil {
			return &jsonrpc.Response{ID: id, Result: jsonString("invalid JSON, or nested more than 1,000 levels deep")}
		}
	} else if id, ok := replyID(line, tail); ok {
		return &jsonrpc.Response{ID: id, Error: errOversized}
	}

	if bytes.HasPrefix(line, []byte("{")) || bytes.Contains(line, []byte(`"jsonrpc"`)) { // it may contain a result
		p.logLine("stdout", "(a line of JSON that is too long, or not a valid message)")
	} else {
		p.logLine("stdout", string(line[:min(len(line), 4*maxExcerpt)]))
	}
	return nil
}

// pingID is the ID of a ping that no log line has by chance.
const pingID = "7046029254386353"

// decodeImportOutput logs what an app writes before its SDK takes stdout over, and returns the message that follows if
// that output has no newline. JSON with an ID may also be the reply of a raw agent. A ping tells them apart, because a raw
// agent repeats its ID too.
func (p *process) decodeImportOutput(line []byte) (msg jsonrpc.Message) {
	if i := bytes.LastIndex(line, []byte(`{"jsonrpc"`)); i > 0 {
		if decoded, err := jsonrpc.DecodeMessage(line[i:]); err == nil {
			msg, line = decoded, line[:i]
		}
	}

	switch id := agentReplyID(line); {
	case id == pingID:
		p.session.server.end(p.session, errAgentReply)
		return nil
	case id != "" && !p.pinged:
		p.pinged = true
		select {
		case p.writing <- struct{}{}: // not with write, because p.child may not be set yet
			p.outgoing <- []byte(`{"jsonrpc":"2.0","id":` + pingID + `,"method":"ping"}` + "\n")
		case <-p.closing:
		}
	}

	p.logLine("stdout", string(line[:min(len(line), 4*maxExcerpt)]))
	return msg
}

// crashDetail matches the lines of a stack trace, and those that Node.js writes after one.
var crashDetail = regexp.MustCompile(`^(\s|\}\s*$|Node\.js v\d)`)

func (p *process) readStderr(stderr io.Reader) {
	for r := bufio.NewReader(stderr); ; {
		line, _, err := readLine(r, 4*maxExcerpt)
		if text := p.logLine("stderr", string(line)); text != "" && (p.lastLine == "" || !crashDetail.Match(line)) {
			p.lastLine = text
		}
		if err != nil {
			return
		}
	}
}

// logLine logs a line within the limits and without secrets, and returns that form.
func (p *process) logLine(stream, line string) string {
	s := p.session.server
	if strings.TrimSpace(line) == "" {
		return ""
	}
	indent := line[:min(len(line)-len(strings.TrimLeft(line, " \t")), 80)]
	line = excerpt(s.secrets.Replace(line), maxExcerpt)
	switch {
	case s.app != nil && s.app.keepStartupLine(indent+line), !p.logLimit.Allow(line, p.reportDropped):
	case s.app != nil:
		s.log.Info("output of an app's tool process", "text", line)
	default:
		s.log.Info("output of an MCP server", "stream", stream, "text", line)
	}
	return line
}

func (p *process) reportDropped(lines int, last string) {
	p.session.server.log.Warn("an MCP server exceeded the log rate limit; lines dropped", "lines", lines, "last", last)
}

// readLine reads a whole line, with its line feed. Of a line that is longer than limit, it returns only the start, and the last
// bytes as tail.
func readLine(r *bufio.Reader, limit int) (line, tail []byte, err error) {
	const tailSize = 128
	var end []byte
	for total := 0; ; {
		part, err := r.ReadSlice('\n')
		total += len(part)
		line = append(line, part[:min(len(part), limit-len(line))]...)
		end = append(end[max(len(end)-tailSize, 0):], part[max(len(part)-tailSize, 0):]...)
		if !errors.Is(err, bufio.ErrBufferFull) {
			if total > limit {
				tail = end
			}
			return line, tail, err
		}
	}
}
