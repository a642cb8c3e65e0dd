package fold

import (
	"io"
	"strconv"
	"strings"
	"time"

	"postrider/internal/rawjson"
	"postrider/internal/record"
)

// Shown is the history of a run: the events of its live lineage, in order, up to the first gap.
type Shown struct {
	Tenant, Node, Run string
	Branch            string // the live branch; empty if none is known yet, or if a restore discarded all of them
	LSN               int64  // LSN of the last record; 0 if there are no records
	Records           []ShownRecord

	// Holes has the first and last LSN of each range that the node had deleted when it was requested. It is not in the
	// JSON.
	Holes [][2]int64
	// PrunedLSN is the last LSN of the lineage that the fold's retention has deleted, or 0 if there is none.
	PrunedLSN int64

	// Histories lists all runs that have had this name on the node, and History is the number of the one shown. Both
	// are set only if there are several.
	Histories []History
	History   int
}

// ShownRecord is one event of a lineage.
type ShownRecord struct {
	Branch  string
	LSN     int64
	Type    string
	Data    []byte    // JSON, exactly as the agent wrote it
	Subject string    // empty if the event has none
	Time    time.Time // see Event.Time
}

// AppendJSON appends {"branch","lsn","type","data","subject","time"} to dst. The data is copied byte for byte.
func (r *ShownRecord) AppendJSON(dst []byte) []byte {
	dst = appendString(append(dst, `{"branch":`...), r.Branch)
	dst = strconv.AppendInt(append(dst, `,"lsn":`...), r.LSN, 10)
	return r.appendContent(dst)
}

// appendContent appends the members from "type" on, and closes the object.
func (r *ShownRecord) appendContent(dst []byte) []byte {
	dst = appendString(append(dst, `,"type":`...), r.Type)
	dst = append(append(dst, `,"data":`...), r.Data...)
	dst = appendString(append(dst, `,"subject":`...), r.Subject)
	return append(record.AppendTime(append(dst, `,"time":"`...), r.Time.UnixMicro()), `"}`...)
}

// AppendJSON appends {"tenant","node","run","branch","lsn","records":[…]} to dst, with "pruned_lsn" if it is not 0, and
// "history" and "histories" if there are several. Shown does not implement MarshalJSON, because encoding/json would
// reformat the event data.
func (s *Shown) AppendJSON(dst []byte) []byte {
	dst = appendString(append(dst, `{"tenant":`...), s.Tenant)
	dst = appendString(append(dst, `,"node":`...), s.Node)
	dst = appendString(append(dst, `,"run":`...), s.Run)
	dst = appendString(append(dst, `,"branch":`...), s.Branch)
	dst = strconv.AppendInt(append(dst, `,"lsn":`...), s.LSN, 10)

	if s.PrunedLSN > 0 {
		dst = strconv.AppendInt(append(dst, `,"pruned_lsn":`...), s.PrunedLSN, 10)
	}
	if len(s.Histories) > 0 {
		dst = strconv.AppendInt(append(dst, `,"history":`...), int64(s.History), 10)
		separator := `,"histories":[`
		for i := range s.Histories {
			dst = s.Histories[i].AppendJSON(append(dst, separator...))
			separator = ","
		}
		dst = append(dst, ']')
	}

	dst = append(dst, `,"records":[`...)
	for i := range s.Records {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = s.Records[i].AppendJSON(dst)
	}
	return append(dst, "]}"...)
}

// WriteJSON writes the output of AppendJSON to w, followed by a newline.
func (s *Shown) WriteJSON(w io.Writer) error {
	_, err := w.Write(append(s.AppendJSON(nil), '\n'))
	return err
}

// appendString is rawjson.AppendPrintable for a string, with a fast path for one that needs no escapes.
func appendString(dst []byte, s string) []byte {
	if !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r > '~' || r == '"' || r == '\\' }) {
		return append(append(append(dst, '"'), s...), '"')
	}
	return rawjson.AppendPrintable(dst, s)
}
