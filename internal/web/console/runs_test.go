package console_test

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/host/llm"
	"postrider/internal/test/llmtest"
	"postrider/internal/test/testkit"
	"postrider/node"
)

func TestRunListPagesAndFilters(t *testing.T) {
	s := newSite(t, nil)
	s.get("/runs").wantText("No runs yet")
	var want []string
	for i := range 53 {
		want = append(want, fmt.Sprintf("room-%02d", i))
		s.send(want[i], "message", "1")
	}
	s.send("room-07", "retryable", "2")
	first := s.get("/runs")
	second := first.follow("Next page")
	if got := append(first.column("Run"), second.column("Run")...); !slices.Equal(got, want) || second.find("a", "Next page") != nil {
		t.Errorf("the pages list %v", got)
	}
	for query, want := range map[string]string{"q=+OM-5+": "room-50 room-51 room-52", "status=paused": "room-07", "q=07&agent=a": "room-07", "agent=b": "", "tenant=t": ""} {
		if got := strings.Join(s.get("/runs?"+query).wantStatus(200).column("Run"), " "); got != want {
			t.Errorf("%s lists %q, want %q", query, got, want)
		}
	}
	s.send("Küche/温度 links", "message", "1")
	s.send("温度", "message", "1")
	const left, plain = "Küche/温度 links Kuche-links-5qvgsdo5es", "温度 run-g4zoezg7vf"
	for text, want := range map[string][]string{"KÜCHE": {left}, "che/温度 li": {left}, "温度": {left, plain}} {
		if got := s.get("/runs?q=" + url.QueryEscape(text)).column("Run"); !slices.Equal(got, want) {
			t.Errorf("a search for %s lists %v", text, got)
		}
	}
	s.get("/runs?q=zzz").wantText("No run matches")
}

// changes returns the state changes of a page, as "before>after".
func (p *page) changes() (list []string) {
	for _, ins := range elements(p.root, "ins") {
		before := ""
		if del := elements(ins.Parent, "del"); len(del) > 0 {
			before = textOf(del[0])
		}
		list = append(list, before+">"+textOf(ins))
	}
	return list
}

func TestTimelineFollowsEachBranchAcrossRewinds(t *testing.T) {
	s := newSite(t, nil)
	// The second rewind goes back to before the first fork, and the third forks from a fork.
	lineages := [][]string{{"null"}}
	for gen, plan := range []struct{ steps, rewindTo int }{{20, 18}, {3, 2}, {17, 5}, {14, -1}} {
		for i := range plan.steps {
			state := fmt.Sprint(9007199254740993 + 100*int64(gen) + int64(i))
			s.send("r", "message", state)
			lineages[gen] = append(lineages[gen], state)
		}
		if plan.rewindTo >= 0 {
			_, err := admin.Rewind(t.Context(), s.Store(), "default", "r", int64(plan.rewindTo), "")
			must(t, err)
			lineages = append(lineages, slices.Clone(lineages[gen][:plan.rewindTo+1]))
		}
	}
	for gen, states := range lineages {
		var want []string
		for i := len(states) - 1; i > 0; i-- {
			want = append(want, states[i-1]+">"+states[i])
		}
		p := s.get("/runs/default/r").follow(fmt.Sprint("Branch ", gen+1))
		got := p.changes()
		if step := p.follow("Open step").changes(); !slices.Equal(step, want[:1]) {
			t.Errorf("branch %d: the page of the last step shows %v, want %v", gen+1, step, want[:1])
		}
		for p.find("a", "Earlier steps") != nil {
			p = p.follow("Earlier steps")
			got = append(got, p.changes()...)
		}
		if !slices.Equal(got, want) {
			t.Errorf("branch %d shows\n%v, want\n%v", gen+1, got, want)
		}
	}
	s.get("/runs/default/r").follow("Branch 1").wantText("no longer live", "abandoned")
	s.get("/runs/default/r").wantNoText("abandoned")
}

func TestLargeStepsShortenThePage(t *testing.T) {
	s := newSite(t, nil)
	for i := range 6 {
		s.send("r", "message", fmt.Sprintf(`"%d%s"`, i, strings.Repeat("x", 250<<10)))
	}
	p := s.get("/runs/default/r").wantText("Step 6", "The first 2 KiB of 250 KiB.").wantNoText("Step 1")
	if len(p.source) > 100<<10 {
		t.Errorf("the page has %d bytes", len(p.source))
	}
	p.follow("Earlier steps").wantText("Step 1").follow("Open step").wantText(strings.Repeat("x", 250<<10) + `"`)
}

func TestRewindDoesOnlyWhatItsDryRunShowed(t *testing.T) {
	s := newSite(t, nil)
	for _, data := range []string{"1", "2", "3"} {
		s.send("r", "message", data)
	}
	const dryRun = "/runs/default/r/rewind?to=1"
	stale := s.get(dryRun).wantText("Steps abandoned2", "Records withheld2", "Not redelivered")
	s.send("r", "message", "4")
	stale.submit("Rewind to step 1").wantStatus(409).wantText("The run has changed")
	s.do("POST", "/runs/default/r/rewind", url.Values{"to": {"1"}}).wantStatus(400)
	if d := s.show("r"); d.Gen != 1 || d.Step != 4 {
		t.Fatalf("the run was rewound: %+v", d.RunInfo)
	}

	sameStep := s.get(dryRun)
	s.get(dryRun).follow("Redeliver them").wantText("Redelivered").submit("Rewind to step 1", "reason", "wrong sensor").wantText("The run was rewound.")
	testkit.Eventually(t, "the redelivered inputs", func() bool { return s.show("r").Step == 4 })
	sameStep.submit("Rewind to step 1").wantStatus(409) // the run is at step 4 again, but on another branch
	s.get("/audit").wantText("wrong sensor")

	stale = s.get(dryRun)
	s.send("r", "message", "5")
	stale.submit("Rewind to step 1", "later_steps", "on").wantStatus(200)
	if d := s.show("r"); d.Gen != 3 || d.Step != 1 || string(d.State) != "1" {
		t.Errorf("after the last rewind: %+v", d)
	}
}

func TestSendingAFormTwiceStoresOneInput(t *testing.T) {
	s := newSite(t, nil)
	const data = "{\"n\":  9007199254740993,\n \"x\": 1.50}"
	for _, run := range []string{"Küche 1", ""} {
		form := s.get("/send")
		form.submit("Send", "run", run, "data", "{nope").wantStatus(400).wantText("JSON")
		typed := []string{"run", run, "data", "\ufeff" + strings.ReplaceAll(data, "\n", "\r\n")}
		name := filepath.Base(form.submit("Send", typed...).wantText("The input was stored.").Request.URL.Path)
		form.submit("Send", typed...).wantText("had been stored already")
		s.await("/runs/default/"+name, "Step 1")
		if d := s.show(name); d.Step != 1 || d.Pending != 0 || string(d.State) != data {
			t.Errorf("run %q: %+v, state %s", run, d.RunInfo, d.State)
		}
	}
	s.get("/runs/default/" + url.PathEscape("Küche 1")).wantText(node.RunName("Küche 1"))
	s.get("/send").submit("Send", "data", `"`+strings.Repeat("x", 1<<20)+`"`).wantStatus(413).wantText("larger than 1 MiB")
}

func TestInputForAnotherNodeLeadsToItsPage(t *testing.T) {
	s := newSite(t, func(o *node.Options) { o.Routes = map[string]node.Route{"far": {Node: "n2"}} })
	s.get("/send").submit("Send", "agent", "far", "run", "r").wantStatus(200).wantText("The input was stored.", "far@n2")
}

func TestPausedAndEndedRunsOfferTheirAction(t *testing.T) {
	s := newSite(t, nil)
	s.send("r", "retryable", `"jam"`)
	s.await("/", "1 item needs your attention").wantText(`cannot read "jam"`).submit("Resume").wantText("The run was resumed.")
	testkit.Eventually(t, "the run to pause again", func() bool { return s.show("r").Status == "paused" })
	s.get("/runs/default/r").wantText("This run is paused.").submit("Drop the input").wantText("Dropped.")
	s.send("r", "done", "1")
	s.get("/runs/default/r").wantNoText("Send an input").submit("Reopen").wantText("Send an input")
	entries, err := query.Audit(t.Context(), s.Store(), 0, 10)
	must(t, err)
	if got := s.get("/audit").column("Action"); !slices.Equal(got, []string{"reopen", "drop", "resume"}) || entries[2].Detail != "(console)" {
		t.Errorf("the audit log shows %v: %v", got, entries)
	}
}

func TestConversationShowsQueuedMessagesAndErrors(t *testing.T) {
	replies := make(chan llmtest.Reply, 1)
	model := llmtest.Start(t, func(r llmtest.Request) llmtest.Reply {
		select {
		case reply := <-replies:
			return reply
		case <-r.Context.Done():
			return llmtest.Reply{Drop: true}
		}
	})
	s := newSite(t, func(o *node.Options) {
		path := filepath.Join(t.TempDir(), "clerk.md")
		must(t, os.WriteFile(path, []byte("---\nmodel: m\nbase_url: "+model.URL+"\n---\nHelp."), 0o600))
		file, err := llm.Load(path)
		must(t, err)
		o.Agents["clerk"], err = llm.New("clerk", file, llm.Options{MaxRecord: 1024, Logger: o.Logger})
		must(t, err)
	})
	const run = "/runs/default/chat"
	s.get("/send").submit("Send", "agent", "clerk", "run", "chat", "data", `{"text": "Hello?"}`).wantText("Conversation", "waiting for the modelHello?")
	replies <- llmtest.Text("Good **morning**.")
	p := s.await(run, "UserHello?AssistantGood **morning**.").wantNoText("waiting for the model")
	p.submit("Send", "text", "Say \"more\"\r\nplease").wantText("waiting for the modelSay \"more\"\nplease")
	replies <- llmtest.Text(strings.Repeat("more ", 300))
	s.await(run, "No answer: the answer has")
}

func TestBadAddressesAreExplained(t *testing.T) {
	s := newSite(t, func(o *node.Options) { o.Dev = &node.Dev{} })
	s.send("r", "message", "1")
	steps := "/runs/default/r/steps/" + s.show("r").Branch
	for path, status := range map[string]int{
		"/runs/default/other": 404, "/runs/default/r?branch=x": 404, "/runs/default/r?before=-1": 400, "/runs/default/r?before=1": 200, "/runs?status=x": 400,
		steps + "/0": 404, steps + "/2": 404, steps + "/x": 400, steps + "/9223372036854775807": 404, "/runs/default/r/rewind": 400, "/runs/default/r/rewind?to=2": 404,
		"/inputs/9": 404, "/inputs/x": 400, "/calls/x": 404, "/dead?inputs_after=x": 400, "/audit?before=x": 400, "/approvals?after=x": 400,
		"/fleet/n0": 404, "/fleet/%00": 404, "/events?before=x": 400, "/assets/none.js": 404, "/assets/vendor": 404,
	} {
		s.get(path).wantStatus(status)
	}
	if got := s.do("GET", "/inputs/9", nil, "HX-Request", "true").wantStatus(404); got.source != "there is no input 9" {
		t.Errorf("a script gets %q", got.source)
	}
}
