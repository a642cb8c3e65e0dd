package httpapi

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"iter"
	"net/http"
	"strings"

	"postrider/executor"
	"postrider/internal/rawjson"
	"postrider/internal/record"
)

// deliveryHeaders identify an event, and keep their value when the sender retries it. The first that is present counts.
var deliveryHeaders = []string{
	"Webhook-Id", "Svix-Id", "X-Github-Delivery", "X-Gitea-Delivery", "X-Forgejo-Delivery", shopifyEventID,
}

// eventTypeHeaders name the type of a webhook's event, which the body often lacks.
var eventTypeHeaders = []string{
	"X-Github-Event", "X-Gitlab-Event", "X-Gitea-Event", "X-Gitea-Event-Type", "X-Forgejo-Event", "X-Forgejo-Event-Type",
	"X-Event-Key", shopifyTopic,
}

const shopifyEventID, shopifyTopic = "X-Shopify-Event-Id", "X-Shopify-Topic"

// classesHeader has the note in which a client names the classes of its data. It must not become the input's types: an
// SDK trusts those, and an older one would store the note without applying it, so a later replay would differ.
const classesHeader = "Postrider-Classes"

// deliveryID returns the input ID of a webhook delivery, or "" if the request is none.
func deliveryID(h http.Header) string {
	for _, name := range deliveryHeaders {
		id := h.Get(name)
		if id == "" {
			continue
		}
		if name == shopifyEventID { // one event may be sent under several topics
			id = strings.TrimSpace(id + " " + h.Get(shopifyTopic))
		}
		return validID(id)
	}
	return ""
}

// validID returns id, or its hash if an input cannot have that ID. The sender could not correct a refused one.
func validID(id string) string {
	if len(id) <= maxKey && record.CheckText(id) == nil && !strings.HasPrefix(id, "pr:") {
		return id
	}
	sum := sha256.Sum256([]byte(id))
	return "sha256:" + hex.EncodeToString(sum[:])
}

// eventTypes yields the event type headers of a request as the names and values of extensions.
func eventTypes(h http.Header) iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		for _, name := range eventTypeHeaders {
			value := strings.ToValidUTF8(record.Shorten(h.Get(name), maxKey), "\uFFFD")
			if value != "" && !yield(strings.ToLower(name), value) {
				return
			}
		}
	}
}

// plainAttributes returns the stored form of ingress.Attributes, with the event type headers and a client's note as
// extensions.
func plainAttributes(h http.Header, form bool) string {
	var members []byte
	for name, value := range eventTypes(h) {
		members = rawjson.AppendField(members, `,"`+name+`":`, value)
	}
	if note := h.Get(classesHeader); note != "" && record.CheckText(note) == nil {
		members = rawjson.AppendField(members, `,"`+strings.ToLower(classesHeader)+`":`, note)
	}

	if members != nil {
		members = []byte(`,"extensions":{` + string(members[1:]) + "}")
	}
	if form {
		members = append(members, `,"form":true`...)
	}

	if members == nil {
		return ""
	}
	return "{" + string(members[1:]) + "}"
}

// submitOnce stores an input. One webhook delivery may be sent to several URLs with the same run name, which differ in
// the agent, the node or the type. IDs count per run name, so all but the first get an ID that includes the difference.
func (i *inputAPI) submitOnce(ctx context.Context, in executor.Input) (executor.Submitted, error) {
	sent, err := i.Node.Submit(ctx, in)
	if in.Webhook && errors.Is(err, executor.ErrConflict) {
		in.ID = validID(in.ID + " " + in.Agent + " " + in.Type)
		return i.Node.Submit(ctx, in)
	}
	return sent, err
}
