package record

import (
	"strings"
	"testing"
	"time"
)

func TestExpiryOfAnExternalEvent(t *testing.T) {
	t.Parallel()
	decode := func(at string) Inbound {
		return ingressWith("a").Decode("a", []byte(`{"specversion":"1.0","id":"1","source":"s","type":"t","expirytime":"`+at+`"}`), false)[0]
	}
	want := time.Date(2030, 1, 1, 6, 0, 0, 0, time.UTC).UnixMicro()
	for _, at := range []string{"2030-01-01T06:00:00Z", "2030-01-01 07:00:00+01:00", "2030-01-01 07:00:00+01", "2030-01-01T6:00:00,0Z"} {
		if got := decode(at); got.Fault != "" || got.Expires != want {
			t.Errorf("%s: expires at %d, fault %q, want %d", at, got.Expires, got.Fault, want)
		}
	}
	if got := decode("2030-01-01 07:00:00"); !strings.Contains(got.Fault, "has no offset") {
		t.Errorf("a time without an offset: fault %q", got.Fault)
	}
}
