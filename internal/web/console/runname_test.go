package console_test

import (
	"net/url"
	"slices"
	"strings"
	"testing"

	"postrider/node"
)

func TestPagesShowAndFindOriginalNames(t *testing.T) {
	s := newSite(t, func(o *node.Options) { o.Dev = &node.Dev{} })
	s.get("/send").submit("Send", "run", "Спальня").wantText("Спальня", "Run Spalnya-zgap46fvoj")
	s.send("Küche", "retryable", "1")
	s.send("客厅", "terminal", "1")
	s.send("a\u202eb", "message", "1")
	s.send("\u3164", "message", "1")

	s.await("/", "Küche of agent")
	s.await("/dead", "客厅").wantNoText(node.RunName("客厅"))
	s.await("/waiting", "Küche")
	s.await("/events", "Спальня")
	want := []string{"Küche Kuche-vhwioltgde", "Спальня Spalnya-zgap46fvoj", "a<U+202E>b " + node.RunName("a\u202eb")}
	if got := s.get("/runs").column("Run"); !slices.Equal(got[:3], want) || !slices.Contains(got, "<U+3164> "+node.RunName("\u3164")) {
		t.Errorf("the list has the runs %q", got)
	}
	for run, want := range map[string]string{"Küche": "Küche", "a\u202eb": node.RunName("a\u202eb")} {
		if page := s.get("/runs/default/" + url.PathEscape(run)); !strings.Contains(page.source, "<title>"+want+" · ") {
			t.Errorf("the title of run %q is not %s", run, want)
		}
	}

	found := s.get("/events?type=echoed&run=" + url.QueryEscape("СПАЛЬН"))
	if got := found.column("Matching run"); !slices.Equal(got, []string{"Спальня Spalnya-zgap46fvoj"}) {
		t.Errorf("the fold finds %q", got)
	}
	s.await("/events?type=echoed&run=Spalnya-zgap46fvoj", "Спальня")
	if got := found.follow("Спальня").column("Type"); !slices.Equal(got, []string{"echoed"}) {
		t.Errorf("the link leads to the events %q", got)
	}
	s.get("/events?type=other&run=Spalnya-zgap46fvoj").wantText("No event matches")
}
