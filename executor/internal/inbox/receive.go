package inbox

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/oklog/ulid/v2"

	"postrider/executor/internal/validate"
	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// Receive takes in what came from a broker, all of it in one transaction, and says what became of each: stored, duplicate
// (nothing was changed), conflict or dead (set aside, with its reason). After nil all of it is durable, and may be
// acknowledged; after an error nothing is. What cannot be an input is a dead letter and never an error, so that it does
// not come again for ever. ErrRefused: a limit of the node, for now; not that of a tenant, whose inputs come in one line with
// the others'.
func Receive(ctx context.Context, store *sqlite.Store, in []record.Inbound) ([]record.Outcome, error) {
	if _, err := Intake(ctx, store, ""); err != nil {
		return nil, err
	}
	out := make([]record.Outcome, len(in))
	take := func(from, to int) error {
		return store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) (err error) {
			for i := from; i < to; i++ {
				if out[i], err = receiveOne(ctx, tx, &in[i]); err != nil {
					return err
				}
			}
			return nil
		})
	}
	err := take(0, len(in))
	if err == nil || !sqlite.IsConstraint(err) {
		return out, err
	}
	// One of them is such that the database refuses it, though it passed all checks: it must not hold up the others.
	for i := range in {
		if err = take(i, i+1); sqlite.IsConstraint(err) {
			in[i].Fault, in[i].LSN = "cannot be stored: "+err.Error(), 0
			err = take(i, i+1)
		}
		if err != nil {
			return nil, err // those before are stored, and will be duplicates
		}
	}
	return out, nil
}

// Registered fails while no node has ever written down in this database which agents and routes it has: every input would
// be a dead letter.
func Registered(ctx context.Context, store *sqlite.Store) error {
	var known bool
	err := store.Get(ctx, "SELECT EXISTS (SELECT 1 FROM agent) OR EXISTS (SELECT 1 FROM route)", nil, &known)
	if err != nil {
		return fmt.Errorf("look for agents: %w", err)
	}
	if !known {
		return errors.New("its node has not run yet: no agent is known here")
	}
	return nil
}

func receiveOne(ctx context.Context, tx *sqlite.Tx, in *record.Inbound) (record.Outcome, error) {
	a := Arrival{Tenant: in.Tenant, Run: in.Run, Agent: in.Agent, ID: in.ID, ExplicitID: in.ID != "", Type: in.Type, Source: in.Source, Data: in.Data,
		Hops: in.Hops, Correlation: in.Correlation, Causation: in.Causation, Trace: in.Trace}
	if a.Data == nil {
		a.Data = []byte{}
	}
	if in.LSN != 0 {
		if fresh, err := recordLSN(ctx, tx, in.FromNode, in.From, in.LSN); err != nil || !fresh {
			return record.Duplicate, err
		}
	}
	fault := in.Fault
	if fault == "" {
		fault = validateInbound(in)
	}
	if fault != "" {
		_, err := Insert(ctx, tx, 0, a, validate.Truncate(fault, 1024))
		return record.DeadInput, err
	}
	if !a.ExplicitID {
		a.ID = ulid.Make().String()
	}
	if a.Run == "" {
		a.Run = ulid.Make().String()
	}
	if in.Expires != 0 {
		a.Expires = max(1, tx.SteadyUS+in.Expires-tx.WallUS)
	}
	_, duplicate, err := accept(ctx, tx, a)
	switch {
	case errors.Is(err, validate.ErrConflict):
		return record.Conflict, InsertDeadLetter(ctx, tx, a, err.Error())
	case errors.Is(err, validate.ErrNotFound), errors.Is(err, validate.ErrInvalid):
		return record.DeadInput, InsertDeadLetter(ctx, tx, a, err.Error())
	case err != nil:
		return "", err
	case duplicate:
		return record.Duplicate, nil
	}
	return record.Stored, nil
}

// validateInbound says what keeps a message from being an input, as Submit does for others.
func validateInbound(in *record.Inbound) string {
	i := Input{Tenant: in.Tenant, Agent: in.Agent, Run: in.Run, ID: in.ID, Type: in.Type, Data: in.Data, Correlation: in.Correlation, Causation: in.Causation, Trace: in.Trace}
	if strings.HasPrefix(in.ID, validate.CommandIDPrefix) && in.LSN != 0 {
		i.ID = strings.TrimPrefix(in.ID, validate.CommandIDPrefix) // a node's commands have such ids
	}
	if err := i.Validate(); err != nil {
		return strings.TrimPrefix(err.Error(), validate.ErrInvalid.Error()+" ")
	}
	if in.Hops < 0 || in.Hops > MaxHops {
		return fmt.Sprintf("hops: %d is not in 0 to %d", in.Hops, MaxHops)
	}
	return ""
}
