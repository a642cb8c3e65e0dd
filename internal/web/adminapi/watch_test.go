package adminapi_test

import (
	"testing"
	"time"

	"postrider/internal/test/testkit"
	"postrider/internal/web/adminapi"
	"postrider/internal/web/httpapi"
	"postrider/node"
)

func TestEndOfARunNeedsNoScan(t *testing.T) {
	t.Parallel()
	d := startDev(t, t.TempDir())
	api := adminapi.New(httpapi.NewAccess(httpapi.AccessOptions{}), adminapi.Options{Store: d.node.Store()})
	api.StopScans()

	for run, want := range map[string]string{"done": `"status":"done"`, "fail": `"status":"failed"`} {
		d.send(node.Input{Run: run})

		response := make(chan []byte, 1)
		go func() {
			request := httpapi.ResultRequest{Tenant: "default", Agent: "a", Run: run, Wait: time.Hour}
			body, _, _ := api.Result(t.Context(), request)
			response <- body
		}()
		testkit.Eventually(t, "the request waits", func() bool { return api.Waiting() == 1 })

		d.send(node.Input{Run: run, Type: run, Data: []byte(returned)})
		contains(t, testkit.Receive(t, "the result", response), want)
	}
}
