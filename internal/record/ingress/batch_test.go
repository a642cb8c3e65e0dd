package ingress

import (
	"bytes"
	"reflect"
	"strings"
	"testing"

	"postrider/internal/record"
)

func TestRuleGetsEachEventOfABatch(t *testing.T) {
	t.Parallel()
	in := newIngress(t, "sites/#=counter/all")
	topic := record.Topics{Root: "sites/north"}.Events("default", "edge-2", "order-9")

	first, second := sample(), full()
	second.LSN++
	payloads := [][]byte{first.AppendCloudEvent(nil), []byte(event(`,"expirytime":"soon"`)), second.AppendCloudEvent(nil)}
	frame, err := record.AppendBatch(nil, payloads)
	if err != nil {
		t.Fatal(err)
	}

	var want []Inbound
	for _, p := range payloads {
		want = append(want, decodeOne(t, in, topic, string(p)))
	}
	got := in.Decode(topic, frame, false)
	if !reflect.DeepEqual(got, want) || got[0].ID == got[2].ID || got[1].Fault == "" || got[2].Fault != "" {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}

	if got := newIngress(t, "sites/#=counter/all", "sites/north/#=other").Decode(topic, frame, false); len(got) != 6 {
		t.Errorf("two rules got %d inputs, want 6", len(got))
	}

	cut := frame[:len(frame)-1]
	if got := decodeOne(t, in, topic, string(cut)); !strings.Contains(got.Fault, "parse batch") || !bytes.Equal(got.Data, cut) {
		t.Errorf("a truncated batch became %+v", got)
	}

	// A device's own compressed payload is not ours to decode.
	for _, other := range []string{"sites", "sites/north/camera", "sites/north/v1/default/events/x/edge-2/order-9"} {
		if got := decodeOne(t, in, other, string(frame)); got.Fault != "" || !bytes.Contains(got.Data, []byte(`"base64"`)) {
			t.Errorf("a frame on %s became %+v", other, got)
		}
	}
}
