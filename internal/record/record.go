// Package record is what travels: the records of an outbox, their identity (BranchKey, LSN), their form on the wire as
// structured CloudEvents 1.0 JSON, and the topics they travel on. It is pure: no I/O, no clock. Data is carried as the
// bytes that came; the envelope is written around it.
package record

import (
	"errors"
	"fmt"
	"unicode/utf8"
)

// Kind is what a record is for.
type Kind int64

const (
	Event   Kind = 1 // a fact on the run's topic; what the fold counts
	Command Kind = 2 // an input for an agent of another node
	Message Kind = 3 // raw MQTT for devices and other software; carries no key
)

// BranchKey names one line of history of a run. Branch is a ULID, never reused, in no database.
type BranchKey struct{ Tenant, Run, Branch string }

// Record is one row of the outbox. Its identity is (Key, LSN).
type Record struct {
	Node    string // of the sender
	Key     BranchKey
	LSN     int64 // dense and ascending within the branch
	PrevLSN int64 // LSN of the previous event of the lineage; 0 only for the run's first event
	Gen     int64 // 1, 2, … per run: which of the run's branches
	Epoch   int64 // life of the sender's database
	Step    int64

	Kind    Kind
	Type    string // of events and commands
	Subject string
	Data    []byte // JSON as it came; for messages the payload

	Occurred, Recorded              int64 // microseconds since 1970, UTC
	Correlation, Causation, Trace   string
	ToNode, ToAgent, ToRun, InputID string // commands only
	Hops                            int64
	Topic                           string // messages only
	Retain                          bool
	Expires                         int64 // microseconds since 1970; 0: never
}

// Source is the record's CloudEvents source, /<node>/<tenant>/<run>/<branch>. With the LSN as CloudEvents id it is the
// record's identity.
func (r *Record) Source() string {
	return "/" + r.Node + "/" + r.Key.Tenant + "/" + r.Key.Run + "/" + r.Key.Branch
}

// IsMark says that the record is not the one that was committed at its LSN but stands in its place, because that one is
// dead or was never delivered.
func (r *Record) IsMark() bool { return r.Kind == Event && r.Type == TypeRecordDead }

// Check says what keeps an event or a command from the wire, naming the attribute. What passes survives
// AppendCloudEvent and ParseCloudEvent unchanged, but for ToNode.
func (r *Record) Check() error {
	if r.Kind != Event && r.Kind != Command {
		return fmt.Errorf("kind %d is neither event nor command", r.Kind)
	}
	for _, f := range [...]struct{ name, s string }{
		{"type", r.Type}, {"subject", r.Subject}, {"correlationid", r.Correlation}, {"causationid", r.Causation},
		{"traceparent", r.Trace}, {"inputid", r.InputID},
	} {
		if !utf8.ValidString(f.s) {
			return fmt.Errorf("%s %.40q is not UTF-8", f.name, f.s)
		}
	}
	for _, f := range [...]struct {
		name string
		us   int64
	}{{"time", r.Occurred}, {"recordedtime", r.Recorded}, {"expirytime", r.Expires}} {
		if f.us < minTime || f.us > maxTime {
			return fmt.Errorf("%s is not in the years 0 to 9999", f.name)
		}
	}
	if !utf8.Valid(r.Data) {
		return errors.New("data is not UTF-8")
	}
	if len(r.Data) == 0 || isSpace(r.Data[0]) {
		return errors.New("data has no value at its first byte")
	}
	end, err := skipValue(r.Data, 0)
	if err != nil {
		return fmt.Errorf("data: %w", err)
	}
	if end != len(r.Data) {
		return errors.New("data goes on after its value")
	}
	return r.checkFields()
}

// checkFields is the part of Check that the form of the wire does not already ensure.
func (r *Record) checkFields() error {
	if err := CheckName(r.Node); err != nil {
		return fmt.Errorf("source: node %w", err)
	}
	if err := CheckName(r.Key.Tenant); err != nil {
		return fmt.Errorf("source: tenant %w", err)
	}
	if err := CheckRun(r.Key.Run); err != nil {
		return fmt.Errorf("source: run %w", err)
	}
	if err := CheckBranch(r.Key.Branch); err != nil {
		return fmt.Errorf("source: branch %w", err)
	}
	switch {
	case r.LSN < 1:
		return fmt.Errorf("id %d is not a positive number", r.LSN)
	case r.PrevLSN < 0 || r.PrevLSN >= r.LSN:
		return fmt.Errorf("prevlsn %d is not in 0 to %d, before its own LSN", r.PrevLSN, r.LSN-1)
	case r.Gen < 1:
		return fmt.Errorf("branchgen %d is not a positive number", r.Gen)
	case r.Epoch < 0:
		return fmt.Errorf("nodeepoch %d is negative", r.Epoch)
	case r.Step < 0:
		return fmt.Errorf("step %d is negative", r.Step)
	case r.Type == "":
		return errors.New("type is empty")
	}
	if r.Kind != Command {
		if r.ToAgent != "" || r.ToRun != "" || r.InputID != "" || r.Hops != 0 || r.Expires != 0 {
			return errors.New("an event has attributes of a command")
		}
		return nil
	}
	if err := CheckName(r.ToAgent); err != nil {
		return fmt.Errorf("toagent %w", err)
	}
	if err := CheckName(r.ToRun); err != nil {
		return fmt.Errorf("torun %w", err)
	}
	if r.InputID == "" {
		return errors.New("inputid is empty")
	}
	if r.Hops < 0 {
		return fmt.Errorf("hops %d is negative", r.Hops)
	}
	return nil
}
