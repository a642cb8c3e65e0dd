package presence

import (
	"bytes"
	"encoding/json"

	"postrider/internal/record/control"
)

// probePrefix starts every probe.
const probePrefix = `{"probe":`

// Probe is a message on the state topic that is not retained. Its echo proves that the topic works, and a node that is
// online answers it with its birth.
type Probe struct {
	ID string `json:"probe"`
	// Claim is the state of a database that is about to connect, or nil. It lets two databases that start at once see
	// each other before either takes an input.
	Claim *control.Birth `json:"claim"`
}

// Payload returns the probe as JSON. The ID must not need escaping.
func (p Probe) Payload() []byte {
	dst := []byte(probePrefix + `"` + p.ID + `"`)
	if p.Claim != nil {
		dst = p.Claim.Append(append(dst, `,"claim":`...))
	}
	return append(dst, '}')
}

// ParseProbe parses a payload from the state topic, and reports whether it is a probe. It omits an invalid claim.
func ParseProbe(payload []byte) (Probe, bool) {
	var w struct {
		ID    string          `json:"probe"`
		Claim json.RawMessage `json:"claim"`
	}
	if !bytes.HasPrefix(payload, []byte(probePrefix)) || json.Unmarshal(payload, &w) != nil {
		return Probe{}, false
	}

	p := Probe{ID: w.ID}
	if claim, err := control.ParseBirth(w.Claim); err == nil {
		p.Claim = &claim
	}
	return p, true
}
