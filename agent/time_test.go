package agent

import (
	"strings"
	"testing"
	"time"
)

func TestRepliesAcceptDaysAndCommonTimeForms(t *testing.T) {
	const day = 24 * time.Hour
	e, err := DecodeEffects([]byte(`{"commands":[{"type":"a","in":"7d","expires_in":"2w"},{"type":"b","at":"2030-01-01 07:00:00+01:00"}],
		"messages":[{"topic":"t","text":"","expires_in":"1.5d"}]}`))
	if err != nil {
		t.Fatal(err)
	}
	if c := e.Commands; c[0].In != 7*day || c[0].ExpiresIn != 14*day || e.Messages[0].ExpiresIn != 36*time.Hour ||
		!c[1].At.Equal(time.Date(2030, 1, 1, 6, 0, 0, 0, time.UTC)) {
		t.Errorf("%+v", e)
	}
	r, err := DecodeReply([]byte(`{"id":"1","error":{"code":"busy","message":"later","retry_after":"0.5d"}}`))
	if err != nil || r.Error.RetryAfter != day/2 {
		t.Errorf("%+v, %v", r, err)
	}
	if _, err := DecodeEffects([]byte(`{"commands":[{"at":"2030-01-01 07:00:00"}]}`)); err == nil || !strings.Contains(err.Error(), "has no offset") {
		t.Errorf("a time without an offset: %v", err)
	}
}
