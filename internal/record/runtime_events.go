package record

import (
	"encoding/json"
	"fmt"
	"strings"

	"postrider/internal/rawjson"
)

// ReservedPrefix is the type prefix of the runtime's own events. Agents may not use it.
const ReservedPrefix = "postrider."

// The types of the runtime's own events. They never expire and are never dead-lettered.
const (
	TypeRunStarted   = "postrider.run.started"
	TypeRunDone      = "postrider.run.done"
	TypeRunFailed    = "postrider.run.failed"
	TypeRunPaused    = "postrider.run.paused"
	TypeRunResumed   = "postrider.run.resumed"
	TypeAgentFailure = "postrider.agent.failure"
	TypeBranchOpened = "postrider.branch.opened"
	TypeRecordDead   = "postrider.record.dead" // a mark
	TypeNodeRestored = "postrider.node.restored"

	TypeFailurePending = "postrider.run.failure_pending"
	TypeFailureCleared = "postrider.run.failure_cleared"

	TypeMessageExpired = "postrider.message.expired"
	TypeCommandExpired = "postrider.command.expired"
)

// CallEventPrefix starts the types of the events about tool calls. The call's status follows it.
const CallEventPrefix = "postrider.call."

// BranchOpened is the data of postrider.branch.opened, which is the first record of every branch except a run's first.
type BranchOpened struct {
	Parent   string `json:"parent"` // the branch that holds the checkpoint at which the new branch forks
	ForkStep int64  `json:"fork_step"`
	ForkLSN  int64  `json:"fork_lsn"` // the last LSN of the parent that stays in the lineage
	Reason   string `json:"reason"`   // such as rewind or restore
}

// AppendData appends the event's data to dst as JSON. The encoding is deterministic, so the event can be rebuilt from
// the branch row without causing a conflict.
func (o *BranchOpened) AppendData(dst []byte) []byte {
	dst = rawjson.AppendField(dst, `{"parent":`, o.Parent)
	dst = rawjson.AppendNumber(dst, `,"fork_step":`, o.ForkStep)
	dst = rawjson.AppendNumber(dst, `,"fork_lsn":`, o.ForkLSN)
	return append(rawjson.AppendField(dst, `,"reason":`, o.Reason), '}')
}

// ParseBranchOpened parses and validates the data of postrider.branch.opened. It ignores unknown fields.
func ParseBranchOpened(data []byte) (BranchOpened, error) {
	var o BranchOpened
	if err := json.Unmarshal(data, &o); err != nil {
		return BranchOpened{}, fmt.Errorf("parse branch.opened: %w", err)
	}

	if err := CheckBranch(o.Parent); err != nil {
		return BranchOpened{}, fmt.Errorf("parse branch.opened: parent %w", err)
	}
	if o.ForkStep < 0 || o.ForkLSN < 1 {
		return BranchOpened{}, fmt.Errorf("parse branch.opened: fork_step %d or fork_lsn %d is too small",
			o.ForkStep, o.ForkLSN)
	}
	return o, nil
}

// NodeRestored is the data of postrider.node.restored, which follows branch.opened in every run of a restored database.
type NodeRestored struct {
	Epoch       int64 `json:"epoch"`        // the epoch that the restore starts
	BackupEpoch int64 `json:"backup_epoch"` // the epoch of the backup
}

// AppendData appends the event's data to dst as JSON.
func (n *NodeRestored) AppendData(dst []byte) []byte {
	dst = rawjson.AppendNumber(dst, `{"epoch":`, n.Epoch)
	return append(rawjson.AppendNumber(dst, `,"backup_epoch":`, n.BackupEpoch), '}')
}

// ParseNodeRestored parses and validates the data of postrider.node.restored. It ignores unknown fields.
func ParseNodeRestored(data []byte) (NodeRestored, error) {
	var n NodeRestored
	if err := json.Unmarshal(data, &n); err != nil {
		return NodeRestored{}, fmt.Errorf("parse node.restored: %w", err)
	}

	if n.Epoch < 1 || n.BackupEpoch < 0 || n.BackupEpoch >= n.Epoch {
		return NodeRestored{}, fmt.Errorf("parse node.restored: epoch %d does not follow backup_epoch %d",
			n.Epoch, n.BackupEpoch)
	}
	return n, nil
}

// Expired is the data of postrider.message.expired and postrider.command.expired.
type Expired struct {
	// Run is empty in the sum for the runs and destinations that the report does not name.
	Run   string `json:"run,omitempty"`
	Topic string `json:"topic,omitempty"` // set only for messages
	To    string `json:"to,omitempty"`    // agent@node; set only for commands
	Count int64  `json:"count"`
}

// Dead is the data of a mark. It explains why the original event was not delivered.
type Dead struct {
	Type       string `json:"type"` // type of the original event
	Attempts   int64  `json:"attempts"`
	Reason     string `json:"reason"` // such as poison, or Undelivered
	FirstError string `json:"first_error"`
	LastError  string `json:"last_error"`
}

// Undelivered is the Reason of a mark that is sent to a single fold, because the broker acknowledges the event but does
// not deliver it to that fold.
const Undelivered = "acknowledged but not delivered"

// Damaged is the Reason of a mark for an event that was lost in a damaged database. The mark's Type is empty.
const Damaged = "damaged"

// maxMarkText limits each string in a mark, in bytes. A mark must be deliverable even if its event was rejected for its
// size.
const maxMarkText = 256

// AppendData appends the mark's data to dst as JSON. Each string is truncated to 256 bytes.
func (d *Dead) AppendData(dst []byte) []byte {
	dst = rawjson.AppendField(dst, `{"type":`, Truncate(d.Type, maxMarkText))
	dst = rawjson.AppendNumber(dst, `,"attempts":`, d.Attempts)
	dst = rawjson.AppendField(dst, `,"reason":`, Truncate(d.Reason, maxMarkText))
	dst = rawjson.AppendField(dst, `,"first_error":`, Truncate(d.FirstError, maxMarkText))
	return append(rawjson.AppendField(dst, `,"last_error":`, Truncate(d.LastError, maxMarkText)), '}')
}

// Mark returns the mark for event r. The mark has the same key, LSN, position in the lineage and times. Of the agent's
// content it keeps only the type, which Mark stores in d.Type.
func (r *Record) Mark(d Dead) Record {
	d.Type = r.Type
	return Record{
		Node:      r.Node,
		DB:        r.DB,
		Key:       r.Key,
		LSN:       r.LSN,
		PrevLSN:   r.PrevLSN,
		Gen:       r.Gen,
		Epoch:     r.Epoch,
		Step:      r.Step,
		Confirmed: r.Confirmed,
		Kind:      Event,
		Type:      TypeRecordDead,
		Data:      d.AppendData(nil),
		Occurred:  r.Occurred,
		Recorded:  r.Recorded,
	}
}

// IsReserved reports whether an event type is reserved for the runtime.
func IsReserved(typ string) bool { return strings.HasPrefix(typ, ReservedPrefix) }
