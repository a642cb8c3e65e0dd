package relay

import (
	"log/slog"

	"postrider/internal/record"
	"postrider/internal/retry"
	"postrider/outbox"
)

// shared is what a Relay shares with its repairer and its commandSender. None of it changes after New.
type shared struct {
	box      *outbox.Outbox
	topics   record.Topics
	o        Options
	log      *slog.Logger
	throttle *retry.Throttle
}

// message is an MQTT message to publish.
type message struct {
	topic   string
	payload []byte
}

// wireSize returns the total size of the topics and payloads.
func wireSize(messages []message) (n int64) {
	for _, m := range messages {
		n += int64(len(m.topic) + len(m.payload))
	}
	return n
}

// burstLen returns how many of the leading messages fit into one burst. A larger message is sent alone.
func burstLen(messages []message) int {
	size := 0
	for i, m := range messages {
		size += len(m.payload)
		if size > burstBytes && i > 0 {
			return i
		}
	}
	return len(messages)
}

// topicForm selects the named or the legacy topics.
type topicForm int

const (
	namedForm topicForm = iota
	legacyForm
)

func (f topicForm) other() topicForm { return 1 - f }

// of returns this form of a legacy topic.
func (f topicForm) of(legacy, writer string) string {
	if f == namedForm {
		return record.Named(legacy, writer)
	}
	return legacy
}

func formOf(topic record.Topic) topicForm {
	if topic.Legacy() {
		return legacyForm
	}
	return namedForm
}

// publishedTo is a set of topic forms. A node sends heads, commands and receipts on the named topics if their reader and the
// broker's ACL allow it, and otherwise on the legacy topics. When in doubt it sends on both, because readers discard
// duplicates.
//
//	heads     the fold's request says which topics it reads
//	command   the receiver's state or an earlier named message shows its version
//	receipt   uses the form on which its command arrived
type publishedTo struct{ named, legacy bool }

// messages returns one message per form. The named one is first, in case the broker disconnects at the legacy one.
func (to publishedTo) messages(legacy, writer string, payload []byte) (list []message) {
	if to.named {
		list = append(list, message{record.Named(legacy, writer), payload})
	}
	if to.legacy {
		list = append(list, message{legacy, payload})
	}
	return list
}
