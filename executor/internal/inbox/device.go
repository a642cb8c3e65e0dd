package inbox

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/oklog/ulid/v2"

	"postrider/agent"
	"postrider/internal/device"
	"postrider/internal/record"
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

// ControlDevice makes c the cancellation of a device's run, merged with a pending one. The run must not have ended. to has
// the run's tenant, name and agent.
func ControlDevice(ctx context.Context, tx *sqlite.Tx, run int64, to Arrival, c device.Control) error {
	pending, err := PendingControl(ctx, tx, run)
	if err != nil {
		return err
	}
	return storeCancellation(ctx, tx, run, to, agent.TypeCancel, c.After(pending).Encode())
}

// PendingControl returns the cancellation that a device's run has not taken yet. Without one, the result changes nothing.
func PendingControl(ctx context.Context, tx *sqlite.Tx, run int64) (device.Control, error) {
	var data []byte
	err := tx.Get(ctx, "SELECT i.data FROM run r JOIN inbox i ON i.id = r.cancel_input WHERE r.id = ?", []any{run}, &data)
	if errors.Is(err, sql.ErrNoRows) {
		return device.Control{KeepHolds: true}, nil
	}
	if err != nil {
		return device.Control{}, fmt.Errorf("read the cancellation of run %d: %w", run, err)
	}

	c := device.ParseControl(data)
	if ParseStop(data).IsLast() {
		c.Pause = new(true)
	}
	return c, nil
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
	data, _ := json.Marshal(s) // strings always marshal
	return storeCancellation(ctx, tx, run, to, agent.TypeCancel, data)
}
