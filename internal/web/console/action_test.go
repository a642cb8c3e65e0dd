package console_test

import (
	"net/url"
	"testing"

	"postrider/executor/query"
)

func (s *site) wantActions(want int) {
	s.t.Helper()
	entries, err := query.Audit(s.t.Context(), s.Store(), 0, 100)
	if err != nil || len(entries) != want {
		s.t.Fatalf("want %d actions in the audit log: %+v, %v", want, entries, err)
	}
}

func TestFormThatIsSubmittedTwiceActsOnce(t *testing.T) {
	s := newSite(t, nil)
	s.send("r", "retryable", "1")

	paused := s.get("/runs/default/r")
	for range 2 {
		paused.submit("Resume").wantText("The run was resumed.")
		s.await("/runs/default/r", "This run is paused")
		s.wantActions(1)
	}
	s.get("/runs/default/r").submit("Resume")
	s.wantActions(2)

	dryRun := s.get("/runs/default/r/rewind?to=0")
	for range 2 {
		dryRun.submit("Rewind to step 0").wantText("The run was rewound.")
		s.wantActions(3)
	}
}

func TestInputWithOnlyAKeyIsStoredOnce(t *testing.T) {
	s := newSite(t, nil)
	for _, want := range []string{"The input was stored.", "This input had been stored already."} {
		s.do("POST", "/send", url.Values{"agent": {"a"}}, "Idempotency-Key", "k").wantText(want)
	}
}

func TestFormThatIsNotUTF8IsRefused(t *testing.T) {
	s := newSite(t, nil)
	for _, form := range []url.Values{{"agent": {"a"}, "text": {"K\xf6ln"}}, {"a\x00": {"1\x00"}}} {
		s.do("POST", "/send", form).wantStatus(415).wantText("UTF-8")
	}
}

func TestPartialSuccessIsNotRepeated(t *testing.T) {
	s := newSite(t, nil)
	s.send("r", "terminal", "1")

	for range 2 {
		s.await("/dead", "1 input could")
		s.do("POST", "/inbox/requeue", url.Values{"rows": {"1,99"}}, "Idempotency-Key", "k").
			wantStatus(404).wantText("1 of 2 succeeded", "those: there is no input 99")
		s.wantActions(1)
	}
	s.do("POST", "/inbox/drop", url.Values{"rows": {"98,99"}}).wantStatus(404).wantText("0 of 2 succeeded")
}

func TestRewindFormAppliesOnlyToItsBranch(t *testing.T) {
	s := newSite(t, nil)
	s.send("r", "message", "1")
	run := s.show("r")

	for _, status := range []int{200, 409} {
		s.do("POST", "/runs/default/r/rewind", url.Values{"to": {"1"}, "step": {"1"}, "branch": {run.Branch}}).wantStatus(status)
	}
}
