package fold

import (
	"errors"
	"fmt"

	"postrider/internal/record"
)

// Arrived is one message: an event, what a node says of its events, or what could not be read.
type Arrived struct {
	Record record.Record // as record.ParseCloudEvent gives it; of Kind Event
	told   *told         // instead of a Record
	// Err says why there is no record. Then Topic and Payload are kept, the latter cut.
	Err     error
	Topic   string
	Payload []byte
}

// Arrive reads one message.
func Arrive(topics record.Topics, topic string, payload []byte) Arrived {
	a := Arrived{Topic: topic, Payload: payload}
	where, err := topics.Parse(topic)
	if err == nil && where.Kind != record.EventsTopic {
		a.told, err = readTold(where, payload)
	}
	if a.told != nil {
		a.Err = err
		return a
	}
	if err == nil {
		a.Record, err = record.ParseCloudEvent(payload)
	}
	if err == nil {
		err = where.Carries(&a.Record)
	}
	a.Err = err
	return a
}

// told is what a node says of its records, instead of sending them. One field is set.
type told struct {
	where    record.Topic
	birth    *record.Birth
	heads    *record.Heads
	hole     *record.Hole
	answered *record.Answered
}

// readTold reads a message that is no event; nil: it is one. What is retained of a node and cannot be read is nothing at all:
// it would come again with each connection.
func readTold(where record.Topic, payload []byte) (t *told, err error) {
	t = &told{where: where}
	switch {
	case where.Kind == record.NodeStateTopic:
		if b, err := record.ParseBirth(payload); err == nil && b.Node == where.Node {
			t.birth = &b
		}
	case where.Kind == record.HeadsTopic:
		h, err := record.ParseHeads(payload)
		for _, b := range h.Runs {
			if err == nil && record.Partition(where.Tenant, b.Run) != where.Part {
				err = fmt.Errorf("heads: run %s is not of part %d", b.Run, where.Part)
			}
		}
		t.heads = &h
		return t, err
	case where.Kind == record.ResendTopic && record.IsHole(payload):
		h, err := record.ParseHole(payload)
		t.hole = &h
		return t, err
	case where.Kind == record.ResendTopic && record.IsAnswered(payload):
		a, err := record.ParseAnswered(payload)
		t.answered = &a
		return t, err
	default:
		return nil, nil
	}
	return t, nil
}

// check refuses what the codec cannot know to be wrong. opened is set for a branch.opened only.
func check(r *record.Record) (opened record.BranchOpened, err error) {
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
