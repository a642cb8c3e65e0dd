package inbox

import (
	"crypto/sha256"
	"encoding/binary"
	"time"

	"postrider/internal/sqlite"
)

// Arrival is an input on its way into the inbox, on any path.
type Arrival struct {
	Tenant, Run, Agent string
	Node               string // an explicit @node
	ID                 string
	ExplicitID         bool // the id was chosen by somebody: it may come again
	Type, Source       string
	Data               []byte
	In                 time.Duration // due after
	AtUS               int64         // due at, by the wall clock; neither: now
	Expires            int64         // steady time; 0: never
	Hops               int64
	Correlation        string
	Causation          string
	Trace              string
	CreatedBranch      int64 // by a step; 0: from outside
	CreatedStep        int64
	CommandID          string
	Routed             bool // its agent is not hosted here: a step's command that may leave
}

// due is max(arrival, due) in steady time.
func (a *Arrival) due(tx *sqlite.Tx) int64 {
	if a.AtUS != 0 {
		return max(tx.SteadyUS, tx.SteadyUS+a.AtUS-tx.WallUS)
	}
	return tx.SteadyUS + max(0, a.In.Microseconds())
}

// correlationID is what the input and all that comes of it are found by: the sender's correlation, or its own id.
func (a *Arrival) correlationID() string {
	if a.Correlation == "" {
		return a.ID
	}
	return a.Correlation
}

// Hash is the content that an id stands for: a second arrival with another hash is a conflict.
func (a *Arrival) Hash() []byte {
	h := sha256.New()
	for _, part := range [][]byte{[]byte(a.Agent), []byte(a.Type), a.Data} {
		h.Write(binary.BigEndian.AppendUint64(nil, uint64(len(part))))
		h.Write(part)
	}
	return h.Sum(nil)
}
