package fold

import (
	"bytes"
	"errors"
	"fmt"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/control"
)

// Arrived is one received message: an event, a batch of events, a node's control message, or a message that could not be
// parsed.
type Arrived struct {
	Record  record.Record   // the event, as returned by record.ParseCloudEvent; Kind must be record.Event
	control *controlMessage // set instead of Record for a control message
	events  []Arrived       // set instead of Record for a batch of events
	// Err is the reason why the message is malformed. If it is set, Apply stores Topic and the start of Payload.
	Err       error
	Topic     string
	Payload   []byte
	resent    bool // it arrived on a resend topic
	retained  bool // the broker sent it because of a new subscription
	discarded int  // bytes that were cut off the end of Payload

	// These fields are 0 unless it is an element of a batch of events.
	position  int // its place in the batch, counted from 1
	frameSize int // the size of the batch's MQTT payload

	// Apply sets the remaining fields.
	added      bool          // it stored the event, which was not a duplicate
	afterGap   bool          // the event before it was missing
	outOfOrder bool          // a later event of its branch had just arrived
	awaited    *control.Head // for a heads message: the first branch whose last event is missing
}

// Arrive parses one MQTT message for Fold.Apply. It reports a malformed message in Arrived.Err.
func Arrive(topics record.Topics, topic string, payload []byte) Arrived {
	a := Arrived{Topic: topic, Payload: payload}
	a.Err = a.parse(topics)
	return a
}

// startsMessage reports whether a is an MQTT message of its own, or the first element of one.
func (a *Arrived) startsMessage() bool { return a.position <= 1 }

// parse sets Record, events or control from the topic and the payload.
func (a *Arrived) parse(topics record.Topics) error {
	where, err := topics.Parse(a.Topic)
	a.resent = where.Kind == record.ResendTopic
	if err != nil {
		return err
	}

	if where.Kind != record.EventsTopic {
		a.control, err = parseControl(where, a.Payload)
		if err != nil {
			return err
		}
		if a.control != nil {
			return nil
		}
	}

	if where.Kind == record.EventsTopic && record.IsBatch(a.Payload) {
		return a.parseBatch(where)
	}
	return a.parseEvent(where)
}

func (a *Arrived) parseEvent(where record.Topic) (err error) {
	a.Record, err = record.ParseCloudEvent(a.Payload)
	if err != nil {
		return err
	}
	return where.Carries(&a.Record)
}

// parseBatch treats each element as a message on the same topic, so a malformed element does not affect the others.
func (a *Arrived) parseBatch(where record.Topic) error {
	payloads, err := record.ParseBatch(a.Payload)
	if err != nil {
		return err
	}

	a.events = make([]Arrived, len(payloads))
	for i, payload := range payloads {
		// The copy frees the decoder's buffer, which may be far larger than the events that maxBatchBytes counts.
		e := &a.events[i]
		*e = Arrived{Topic: a.Topic, Payload: bytes.Clone(payload), position: i + 1, frameSize: len(a.Payload)}
		e.Err = e.parseEvent(where)
	}
	return nil
}

// arriveOversized describes a message that was too large to be received whole. It cannot be an event of a node
// (TestLargestEventIsReceivedWhole).
func arriveOversized(m mqtt.Message) Arrived {
	return Arrived{
		Topic:     m.Topic,
		Payload:   m.Payload,
		discarded: m.Size - len(m.Payload),
		Err:       fmt.Errorf("payload has %d bytes; at most %d are allowed", m.Size, mqtt.MaxPayload),
	}
}

// controlMessage is a node's message about its records or its state. At most one of the pointers is set.
type controlMessage struct {
	topic    record.Topic
	birth    *control.Birth
	heads    *control.Heads
	hole     *control.Hole
	answered *control.Answered

	advanced bool // set by Apply: the heads have moved their partition's cursor
}

// parseControl parses a control message, or returns nil if the payload is an event. An unreadable node state is
// ignored: it is retained, so it would be counted as malformed again on every connection.
func parseControl(where record.Topic, payload []byte) (t *controlMessage, err error) {
	t = &controlMessage{topic: where}

	switch {
	case where.Kind == record.NodeStateTopic:
		if b, err := control.ParseBirth(payload); err == nil && b.Node == where.Node {
			t.birth = &b
		}
	case where.Kind == record.HeadsTopic:
		h, err := control.ParseHeads(payload)
		t.heads = &h
		if err != nil {
			return t, err
		}
		return t, validateHeads(where, &h)
	case where.Kind == record.ResendTopic && control.IsHole(payload):
		h, err := control.ParseHole(payload)
		t.hole = &h
		return t, err
	case where.Kind == record.ResendTopic && control.IsAnswered(payload):
		a, err := control.ParseAnswered(payload)
		t.answered = &a
		return t, err
	default:
		return nil, nil
	}

	return t, nil
}

// validateHeads checks that heads belong on the topic on which they arrived.
func validateHeads(where record.Topic, h *control.Heads) error {
	if err := where.CheckWriter(h.Node); err != nil {
		return err
	}

	for _, b := range h.Runs {
		if record.Partition(where.Tenant, b.Run) != where.Part {
			return fmt.Errorf("heads: run %s is not in partition %d", b.Run, where.Part)
		}
	}
	return nil
}

// unpack lists the messages, with the elements of each batch of events in its place.
func unpack(arrived []Arrived) []*Arrived {
	list := make([]*Arrived, 0, len(arrived))
	for i := range arrived {
		if a := &arrived[i]; a.Err == nil && a.events != nil {
			list = append(list, unpack(a.events)...)
		} else {
			list = append(list, a)
		}
	}
	return list
}

// validate returns why a message is malformed. For an event, it adds the checks that the codec does not perform. opened
// is set only for a branch.opened event.
func (a *Arrived) validate() (opened record.BranchOpened, err error) {
	if a.Err != nil || a.control != nil {
		return opened, a.Err
	}

	r := &a.Record
	if r.Kind != record.Event {
		return opened, errors.New("not an event")
	}
	if r.Type != record.TypeBranchOpened {
		return opened, nil
	}

	opened, err = record.ParseBranchOpened(r.Data)
	switch {
	case err != nil:
		return opened, err
	case opened.ForkLSN != r.LSN-1:
		return opened, fmt.Errorf("branch.opened: LSN %d does not follow fork_lsn %d", r.LSN, opened.ForkLSN)
	case opened.Parent == r.Key.Branch:
		return opened, errors.New("branch.opened: the branch is its own parent")
	}
	return opened, nil
}
