package tool

import (
	"context"
	"fmt"
	"testing"
	"time"
)

func listWith(argument, more string) func(mockRequest) {
	return replyWith(`{"tools":[{"name":"act","inputSchema":{"required":["` + argument + `"]}}]` + more + `}`)
}

func schemas(t *testing.T, s *server) string {
	tools, err := s.ListTools(bounded(t))
	return fmt.Sprintf("%s %v", tools, err)
}

func TestExpiredListIsReadAgain(t *testing.T) {
	t.Parallel()
	m, s := newMock(t, true)
	s.backoff.Max = time.Hour
	c := s.current
	m.on(methodList, listWith("old", `,"ttlMs":0`))
	expect(t, schemas(t, s), "[{s.act  null}] <nil>")

	c.list.expires = time.Now()
	expect(t, schemas(t, s), "~old~")
	m.on(methodList, listWith("new", `,"ttlMs":3600000`))
	expect(t, schemas(t, s), "~new~")

	m.on(methodList, listWith("newer", `,"ttlMs":0`))
	m.on(methodCall, replyWith(`{"isError":true}`))
	expect(t, schemas(t, s), `~"new"~`)
	expect(t, call(t, s, "s.act", ""), "error: ~")
	expect(t, schemas(t, s), "~newer~")

	m.requests()
	m.on(methodList, failWith(503))
	expect(t, schemas(t, s), "~newer~<nil>")
	expect(t, schemas(t, s), "~newer~<nil>")
	expect(t, m.requests(), "tools/list")
}

func TestCancelledCallerDoesNotProlongTheList(t *testing.T) {
	t.Parallel()
	m, s := newMock(t, true)
	s.backoff.Max = time.Hour
	ctx, cancel := context.WithCancel(bounded(t))
	returned := make(chan struct{})
	m.on(methodList, inTurn(func(mockRequest) { cancel(); <-returned }, listWith("new", "")))

	s.current.suspect.Store(true)
	_, _ = s.ListTools(ctx)
	close(returned)
	expect(t, schemas(t, s), "~new~")
}

func TestLifetimeOfAList(t *testing.T) {
	t.Parallel()
	_, stateless := newMock(t, true)
	_, announcing := newMock(t, false)
	for ttl, want := range map[any]string{
		nil: "1m0s 1m0s", "soon": "1m0s 1m0s", 1500.0: "1.5s 1.5s", 0.0: "0s 1m0s", -1.0: "0s 1m0s", 1e300: "24h0m0s 24h0m0s",
	} {
		expect(t, fmt.Sprint(stateless.current.lifetime(ttl), announcing.current.lifetime(ttl)), want)
	}
}

func TestToolsThatCannotBeCalledAreHidden(t *testing.T) {
	t.Parallel()
	m, s := newMock(t, true)
	s.exclude = []string{"excluded"}
	m.on(methodList, replyWith(`{"tools":[
		{"name":"act","execution":{"taskSupport":"optional"}},
		{"name":"research","execution":{"taskSupport":"required"}},
		{"name":"excluded","execution":{"taskSupport":"required"}},
		{"name":"route","inputSchema":{"type":"object","properties":{"to":{"type":"string","x-mcp-header":"a b"}}}}]}`))

	expect(t, call(t, s, "s.research", ""), "error: the tool s.research cannot be called: it runs only as an MCP task~")
	expect(t, m.requests(), "tools/list")
	expect(t, outcome(checked(t, s)), "ok: 1 tool: s.act")
	reasons, err := s.UnusableTools(bounded(t))
	expect(t, fmt.Sprint(len(reasons), reasons, err), "2 map[s.research:~task~ s.route:~x-mcp-header] <nil>")
}
