package inbox

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/oklog/ulid/v2"

	"postrider/agent"
	"postrider/executor/internal/validate"
	"postrider/internal/record"
	"postrider/internal/setup"
	"postrider/internal/sqlite"
)

// The type and the source of a connect input. It makes the agent of app.devices send the wanted value again.
const (
	TypeConnected = "mqtt.connected"
	SourceConnect = "connect"
)

// Connect stores a connect input. declared is the run's name as its app has written it, or "" if the run exists.
func Connect(ctx context.Context, tx *sqlite.Tx, tenant, agent, run, declared string) error {
	_, err := AcceptOnce(ctx, tx, Arrival{
		Tenant:       tenant,
		Agent:        agent,
		Run:          run,
		OriginalName: record.OriginalName(run, declared),
		ID:           ulid.Make().String(),
		Type:         TypeConnected,
		Source:       SourceConnect,
		Data:         []byte("{}"),
	})
	if err != nil {
		return fmt.Errorf("store the connect input of run %s: %w", run, err)
	}
	return nil
}

// Stop is the data of a cancellation that must leave a device at rest. Only the SDK knows the command for that, so an
// operator's action on a device's run takes effect through this step.
type Stop struct {
	Reason string `json:"reason"`
	Kind   string `json:"stop"` // "": an ordinary cancellation, or none
}

// The kinds of a Stop say how the run continues after its step.
const (
	StopPause = "pause" // an operator's pause takes effect
	StopForce = "force" // the run ends as failed
	StopReset = "reset" // the run takes its next input
)

// ParseStop reads the data of a run's cancellation, which may be nil.
func ParseStop(data []byte) (s Stop) {
	_ = json.Unmarshal(data, &s) // other data is no Stop
	return s
}

// IsLast reports whether no step follows that could repeat the command.
func (s Stop) IsLast() bool { return s.Kind == StopPause || s.Kind == StopForce }

// Request makes s the cancellation of the run that to names.
func (s Stop) Request(ctx context.Context, tx *sqlite.Tx, run int64, to Arrival) error {
	return s.store(ctx, tx, run, to, agent.TypeCancel)
}

// Resend is Request with a connect input in place of the cancellation, for a step that has sent no command. The SDKs of
// 0.5.0 send none if they want rest already, although the last command may have expired, or a rewind has forgotten a hold.
func (s Stop) Resend(ctx context.Context, tx *sqlite.Tx, run int64, to Arrival) error {
	return s.store(ctx, tx, run, to, TypeConnected)
}

func (s Stop) store(ctx context.Context, tx *sqlite.Tx, run int64, to Arrival, inputType string) error {
	data, _ := json.Marshal(s) // strings always marshal
	return storeCancellation(ctx, tx, run, to, inputType, data)
}

// checkLocks refuses a batch with a lock for a device whose SDK would ignore it. Only a lock costs a read of the report.
func checkLocks(ctx context.Context, store *sqlite.Store, batch []Input) error {
	isLock := func(in Input) bool { return setup.IsLock(in.Type, in.Data) }
	if !slices.ContainsFunc(batch, isLock) {
		return nil
	}

	node, err := setup.ReadNode(ctx, store)
	for i, in := range batch {
		if node.Report.DevicesOf(in.Agent).IgnoresLocks() && isLock(in) {
			return &BatchError{i, &validate.FieldError{Field: "data", Err: setup.ErrNoLocks}}
		}
	}
	return err
}
