package fold

import (
	"strconv"
	"time"

	"postrider/internal/record"
)

// Event is a row of the view events. Tenant, Node, Run, Branch and LSN identify it.
type Event struct {
	Tenant, Node string
	Database     string // see Database.ID
	Run, Branch  string
	LSN, Step    int64
	Type         string
	Subject      string    // empty if the event has none
	Time         time.Time // when the agent returned the event, by the node's clock
	Correlation  string    // empty if the event has none
	Data         []byte    // JSON, exactly as the agent wrote it
}

// AppendJSON appends an object with the columns of the view events to dst. The data is copied byte for byte.
func (e *Event) AppendJSON(dst []byte) []byte { return append(e.appendMembers(append(dst, '{')), '}') }

func (e *Event) appendMembers(dst []byte) []byte {
	dst = strconv.AppendInt(append(e.appendBranchMembers(dst), `,"lsn":`...), e.LSN, 10)
	dst = strconv.AppendInt(append(dst, `,"step":`...), e.Step, 10)
	dst = appendString(append(dst, `,"type":`...), e.Type)
	dst = appendString(append(dst, `,"subject":`...), e.Subject)
	dst = record.AppendTime(append(dst, `,"time":"`...), e.Time.UnixMicro())
	dst = appendString(append(dst, `","correlation":`...), e.Correlation)
	return append(append(dst, `,"data":`...), e.Data...)
}

func (e *Event) appendBranchMembers(dst []byte) []byte {
	dst = appendString(append(dst, `"tenant":`...), e.Tenant)
	dst = appendString(append(dst, `,"node":`...), e.Node)
	dst = appendString(append(dst, `,"database":`...), e.Database)
	dst = appendString(append(dst, `,"run":`...), e.Run)
	return appendString(append(dst, `,"branch":`...), e.Branch)
}
