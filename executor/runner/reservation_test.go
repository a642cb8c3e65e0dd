package runner

import "testing"

// An attempt repeats the write of its outcome if that may have failed. The call may be pending by then, and the repeat would
// take the outcome for that of a second attempt.
func TestCallOfAReservedSlotGetsNoSecondAttemptUntilTheSlotIsFree(t *testing.T) {
	t.Parallel()
	const row, limit = 7, 10
	s := &slot{q: (&Runner{queues: map[string]*queue{}}).queue("t"), row: -1}
	if !s.q.admitNew(s.row, limit) {
		t.Fatal("the slot is refused")
	}
	s.q.bind(s.row, row)

	if admitted, _ := s.q.admit(row, limit); admitted {
		t.Error("the call is admitted while its attempt is in flight")
	}
	s.free()
	if admitted, _ := s.q.admit(row, limit); !admitted {
		t.Error("the call is refused after its attempt")
	}
}
