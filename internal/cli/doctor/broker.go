package doctor

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/mqtt"
	"postrider/internal/mqtt/presence"
	"postrider/internal/setup"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

const nameInUseHint = "check --db and --node; if this database replaces the other, stop the other node"

// checkBroker checks one address. It returns the finding "broker", followed by those about the broker's sessions,
// features and topics.
func (ch *checker) checkBroker(ctx context.Context, d Options, node sqlite.Node) []Finding {
	if d.Broker.URL == setup.BrokerOff {
		return []Finding{{"broker", StateSkip, "the broker is off", ""}}
	}
	if d.Broker.URL == "" {
		return []Finding{ch.checkLastFailure(ctx, node, "no broker specified", "use --broker URL to check a broker")}
	}

	name := cmp.Or(node.Name, "doctor")
	logins, err := newTestLogins(ctx, d.Broker, name)
	if err != nil {
		return []Finding{failedCheck("broker", err)}
	}
	if logins.exclusive && ch.relayRuns() {
		return []Finding{ch.checkLastFailure(ctx, node, exclusiveLogins, "stop the node to check the broker")}
	}

	o := logins.outbound
	var rest []Finding
	// This check comes first, because the others would discard the queued inputs of a node that shares their client ID.
	if o.HasLogin() {
		sessions := logins.checkSessions(ctx)
		if sessions.State == StateFail {
			return []Finding{{"broker", StateSkip, "a test connection could discard the node's queued inputs", ""},
				sessions}
		}
		rest = append(rest, sessions)
	}

	began, topic := time.Now(), d.Topics().NodeState(name)
	report, verdict, err := ch.lookAtState(ctx, presence.Query{Broker: o, Topics: d.Topics()}, node, name)
	if err != nil {
		return []Finding{failedCheck("broker", err)}
	}

	broker := Finding{"broker", StateOK,
		fmt.Sprintf("a test message on %s was received after %s", topic,
			report.EchoedAt.Sub(began).Truncate(time.Millisecond)+time.Millisecond), ""}
	switch {
	case errors.Is(verdict.Err, presence.ErrNameInUse):
		return []Finding{{"broker", StateFail, verdict.Err.Error(), nameInUseHint}}
	case verdict.Err != nil:
		why := cmp.Or(verdict.Behind, "the broker reports another copy in the same epoch")
		return []Finding{{"broker", StateFail, why + "; the database is an outdated copy, so its relay ships nothing",
			fmt.Sprintf("stop the node, then run postrider restore %s --db %[1]s --broker URL to start a new epoch",
				ch.db)}}
	}

	rest = append(rest, checkFeatures(ctx, o, topic, report)...)
	return append(append([]Finding{broker}, rest...), ch.checkTopics(ctx, logins, d.Topics(), node)...)
}

func (ch *checker) relayRuns() bool {
	_, runs, _ := sqlite.LockHolder(ch.db, ".relay") // the lock check reports an error
	return runs
}

// checkLastFailure replaces the broker check when that is skipped for the given reason. It fails if the running relay
// is waiting because another database has the node's name.
func (ch *checker) checkLastFailure(ctx context.Context, node sqlite.Node, reason, hint string) Finding {
	var cause string
	if ch.relayRuns() && node.ClientID != "" {
		err := ch.readOutbox(ctx, node, func(ctx context.Context, box *outbox.Outbox) (err error) {
			cause, err = box.LastFailure(ctx)
			return err
		})
		if err != nil {
			return failedCheck("broker", err)
		}
	}

	if strings.HasPrefix(cause, presence.ErrNameInUse.Error()) {
		return Finding{"broker", StateFail, cause, nameInUseHint}
	}
	return Finding{"broker", StateSkip, reason, hint}
}

func (ch *checker) readOutbox(
	ctx context.Context, node sqlite.Node, read func(context.Context, *outbox.Outbox) error,
) error {
	return ch.readStore(ctx, func(ctx context.Context, store *sqlite.Store) error {
		return read(ctx, outbox.New(store, node.Name))
	})
}

func (ch *checker) readStore(ctx context.Context, read func(context.Context, *sqlite.Store) error) error {
	ctx, cancel := context.WithTimeout(ctx, cmdkit.DatabaseTimeout)
	defer cancel()
	store, err := sqlite.Open(ctx, ch.db, sqlite.NodeSchema("", ch.db), sqlite.Options{ReadOnly: true, Logger: ch.log})
	if err != nil {
		return err
	}
	defer store.Close()
	return read(ctx, store)
}

// lookAtState reads the node's state at the broker and judges it as the relay does. Without a database, the verdict is
// empty.
func (ch *checker) lookAtState(
	ctx context.Context, q presence.Query, node sqlite.Node, name string,
) (r presence.Report, v presence.Decision, err error) {
	q.Self.Node, q.RetainedOnly = name, node.ClientID == "" || node.Instance == ""
	describe := func(ctx context.Context, box *outbox.Outbox) error {
		s, err := box.Standing(ctx)
		if err != nil {
			return err
		}
		subscribed, err := box.HasSession(ctx, "")
		q.Self = presence.Self{
			Origin:      node.Origin,
			New:         s.ShipSeq == 0 && !subscribed,
			Node:        name,
			Instance:    node.Instance,
			Epoch:       s.Epoch,
			ShipSeq:     s.ShipSeq,
			DB:          s.DB,
			FirstEpoch:  s.FirstEpoch,
			BackupEpoch: s.BackupEpoch,
		}
		return err
	}

	if !q.RetainedOnly {
		err = ch.readOutbox(ctx, node, describe)
	}
	if err == nil {
		r, err = presence.Read(ctx, q)
	}
	if err != nil || q.RetainedOnly {
		return r, v, err
	}

	// Read again, because a running node may have announced later shipments meanwhile.
	err = ch.readOutbox(ctx, node, describe)
	return r, q.Self.Decide(r), err
}

// checkFeatures returns a warning if the broker refuses retained messages or wills. Neither test can replace a node's
// state: the will is a probe, and the empty retained message is sent only if nothing is retained.
func checkFeatures(ctx context.Context, o mqtt.Options, topic string, r presence.Report) (all []Finding) {
	refuses := func(will *mqtt.Will, retain bool) bool {
		o.Will = will
		c, err := mqtt.Dial(ctx, o)
		if err != nil {
			_, refused := errors.AsType[*mqtt.RefusedError](err)
			return refused || errors.Is(err, mqtt.ErrPeerClosed)
		}
		defer c.Close()
		if !retain {
			return false
		}

		sent := c.Publish(topic, true, nil)
		select {
		case <-sent.Done():
		case <-time.After(c.ReplyTimeout()):
		case <-ctx.Done():
		}
		return errors.Is(sent.Error(), mqtt.ErrPeerClosed)
	}

	if r.Retained == nil && r.Invalid == nil && refuses(nil, true) {
		all = append(all, Finding{"retain", StateWarn,
			"the broker refuses retained messages; " +
				"the node ships without them, and a rollback of its database may go undetected",
			"allow retained messages, or always run postrider restore after a rollback"})
	}
	if refuses(&mqtt.Will{Topic: topic, Payload: presence.Probe{ID: rand.Text()}.Payload()}, false) {
		all = append(all, Finding{"will", StateWarn,
			"the broker refuses wills; the node ships without one, " +
				"and folds are not told when it loses its connection", ""})
	}
	return all
}
