package adminapi

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"postrider/internal/retry"
)

// silentClient is a connection on which a request's body never arrives.
type silentClient struct {
	*httptest.ResponseRecorder
	deadline time.Time
}

func (c *silentClient) SetReadDeadline(t time.Time) error {
	c.deadline = t
	return nil
}

func (c *silentClient) Read([]byte) (int, error) {
	retry.Sleep(context.Background(), time.Until(c.deadline))
	return 0, os.ErrDeadlineExceeded
}

func TestBodyMustArriveInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		c := &silentClient{httptest.NewRecorder(), began.Add(time.Hour)}
		_, p := readBody(c, httptest.NewRequest("POST", "/", c), maxBody)
		if took := time.Since(began); p == nil || p.Status != http.StatusRequestTimeout || took != bodyTimeout || c.Header().Get("Connection") != "close" {
			t.Errorf("after %s: %+v with headers %v", took, p, c.Header())
		}
	})
}
