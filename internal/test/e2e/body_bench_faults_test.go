//go:build faults

package e2e

import (
	"bytes"
	"compress/gzip"
	"net/http"
	"path/filepath"
	"sync"
	"testing"

	"postrider/internal/test/benchtest"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// BenchmarkBodyMemory measures the peak memory of a node to which 16 senders each post three compressed bodies.
func BenchmarkBodyMemory(b *testing.B) {
	const maxMiB = 200

	for _, c := range []struct {
		name, contentType string
		fill              byte
		size, status      int
	}{
		{"oversized", "application/json", '1', 80 << 20, http.StatusRequestEntityTooLarge},
		{"largest", "application/json", '1', 8 << 20, http.StatusAccepted},
		{"converted", "text/plain", 0x80, 8 << 20, http.StatusRequestEntityTooLarge}, // three bytes each in UTF-8
	} {
		b.Run(c.name, func(b *testing.B) {
			var body bytes.Buffer
			w := gzip.NewWriter(&body)
			w.Write(bytes.Repeat([]byte{c.fill}, c.size))
			w.Close()

			addr := mqtttest.Port(b)
			node := benchtest.Start(b, binary(b), "serve", "--no-relay", "--node", "n", "--agent", "c=go:counter",
				"--db", filepath.Join(b.TempDir(), "n.db"), "--listen", addr)
			testkit.Eventually(b, "the node listens", func() bool {
				_, _, err := testkit.Fetch(b.Context(), "http://"+addr+"/livez")
				return err == nil
			})

			var senders sync.WaitGroup
			for range 16 {
				senders.Go(func() {
					for range 3 {
						postGzip(b, addr, c.contentType, body.Bytes(), c.status)
					}
				})
			}
			senders.Wait()

			mib := peak(b, node)
			if b.ReportMetric(mib, "MiB"); mib >= maxMiB {
				b.Errorf("the node needed %.0f MiB, want less than %d", mib, maxMiB)
			}
		})
	}
}

func postGzip(b *testing.B, addr, contentType string, body []byte, want int) {
	url := "http://" + addr + "/v1/tenants/default/agents/c/inputs"
	req, _ := http.NewRequestWithContext(b.Context(), http.MethodPost, url, bytes.NewReader(body))
	req.Header = http.Header{"Content-Type": {contentType}, "Content-Encoding": {"gzip"}}
	req.Close = true

	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		b.Error(err)
		return
	}
	if resp.Body.Close(); resp.StatusCode != want {
		b.Errorf("got %s, want %d", resp.Status, want)
	}
}
