package agenthost

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"postrider/agent"
)

// logSource says how a process wrote a line for the log.
type logSource int

const (
	fromStderr   logSource = iota
	fromStdout             // plain text
	fromLogField           // {"log": "text"}
)

// logLine logs a line from the process, within the rate limit. step is nil if the line was written between steps.
func (p *process) logLine(from logSource, step *agent.Step, text string) {
	if !p.logLimit.Allow(text, p.reportDropped) {
		return
	}

	log, level := p.log, slog.LevelInfo
	if step != nil && step.Unattended {
		level = p.crashes.level()
	}
	if step != nil {
		log = p.stepLog.With("agent", step.Agent, "tenant", step.Tenant, "run", step.Run, "step", step.Number)
	}
	switch from {
	case fromStderr:
		log.Log(context.Background(), level, "agent stderr", "text", text)
	case fromStdout:
		log.Info("agent stdout", "text", text)
	case fromLogField:
		log.Info("agent log", "text", text)
	}
}

func (p *process) reportDropped(lines int, last string) {
	p.log.Warn("agent exceeded the log rate limit; lines dropped", "lines", lines, "last", last)
}

// maxLoggedCrashes is the number of crashes in unattended steps that a pool logs in full each minute.
const maxLoggedCrashes = 3

// crashLog bounds the log of an unattended agent that crashes on many inputs. Its dead letters have the stderr anyway.
type crashLog struct {
	mu    sync.Mutex
	since time.Time // start of the current minute
	count int
}

// add counts a crash, and reports whether the level drops with it.
func (c *crashLog) add() bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	if time.Since(c.since) >= time.Minute {
		c.since, c.count = time.Now(), 0
	}
	c.count++
	return c.count == maxLoggedCrashes
}

// level is the log level for the starts and exits of processes, and for the stderr of unattended steps.
func (c *crashLog) level() slog.Level {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.count >= maxLoggedCrashes && time.Since(c.since) < time.Minute {
		return slog.LevelDebug
	}
	return slog.LevelInfo
}
