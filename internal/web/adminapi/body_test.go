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

func TestIntegersMayBeWrittenAsFloats(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]int64{ // -1: refused
		"3": 3, "3.0": 3, "0.0": 0, "1e3": 1000, "2.50E+1": 25, "9007199254740993.0": 1<<53 + 1, "9223372036854775807": 1<<63 - 1,
		"1.5": -1, "1e-1": -1, "1.00000000000000000001": -1, "9223372036854775808": -1, "1e999999": -1, `"3"`: -1, "null": -1,
	} {
		one, many := &request{}, &request{}
		step := one.parseObject("", []byte(`{"to":`+text+`}`)).step("to")
		list := many.parseObject("", []byte(`{"numbers":[`+text+`]}`)).integers("numbers")

		if refused := want < 0; (one.problem() != nil) != refused || (many.problem() != nil) != refused {
			t.Errorf("%s: problems %v and %v", text, one.problem(), many.problem())
		} else if !refused && (step != want || list[0] != want) {
			t.Errorf("%s: %d and %d, want %d", text, step, list, want)
		}
	}
}
