package agenthost

import (
	"compress/gzip"
	"net/http"
	"runtime"
	"strings"
	"testing"

	"postrider/agent"
)

// The test is not parallel, because it counts the allocations of the process.
func TestCompressedReplyIsMeasuredFirst(t *testing.T) {
	var member strings.Builder
	w := gzip.NewWriter(&member)
	w.Write(make([]byte, 1<<20))
	w.Close()

	for _, c := range []struct {
		sent, err string
		size      int
	}{
		{},
		{sent: strings.Repeat(member.String(), maxFrame>>20), size: maxFrame},
		{sent: strings.Repeat(member.String(), maxFrame>>20+1), err: "is longer than"},
		{sent: member.String()[:member.Len()-1], err: "unexpected EOF"},
		{sent: "this is not compressed", err: "invalid header"},
	} {
		h := respond(t, http.StatusOK, c.sent, "Content-Encoding", "gzip")
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		resp, err := h.post(t.Context(), agent.Step{Input: &agent.Input{Data: []byte("1")}})
		runtime.ReadMemStats(&after)

		if c.err != "" {
			checkError(t, err, c.err)
		} else if err != nil || len(resp.body) != c.size {
			t.Errorf("a reply of %d bytes was not read whole: %v", c.size, err)
		}
		if got := after.TotalAlloc - before.TotalAlloc; got > uint64(c.size)+maxFrame/4 {
			t.Errorf("allocated %d bytes for a result of %d", got, c.size)
		}
	}
}
