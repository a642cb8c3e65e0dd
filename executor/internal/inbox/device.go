package inbox

import (
	"context"
	"fmt"

	"github.com/oklog/ulid/v2"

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
