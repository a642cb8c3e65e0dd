package httpapi

import (
	"context"
	"log/slog"
	"net/http/httptest"
	"testing"
)

func TestFinishedRunIsReadWhileAllWaitsAreTaken(t *testing.T) {
	t.Parallel()
	result := func(_ context.Context, r ResultRequest) ([]byte, bool, *Problem) {
		if r.Wait != 0 {
			t.Error("a request waits without a slot")
		}
		return []byte("{}"), r.Run == "done", nil
	}
	admin := Admin{Access: NewAccess(AccessOptions{Open: true}), Result: result}
	api := newInputAPI(Inputs{}, admin, "", defaultLimits, slog.New(slog.DiscardHandler))
	for range maxResultWaits {
		api.resultWaits.tryAcquire()
	}

	for path, want := range map[string]int{"done/result?wait=1m": 200, "r/result": 200, "r/result?wait=1m": 503} {
		w := httptest.NewRecorder()
		api.ServeHTTP(w, httptest.NewRequest("GET", "http://localhost/v1/tenants/t/agents/a/runs/"+path, nil))
		if w.Code != want {
			t.Errorf("%s: status %d, want %d", path, w.Code, want)
		}
	}
}
