package console_test

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/net/html"

	"postrider/agent"
	"postrider/executor/query"
	"postrider/internal/test/leaktest"
	"postrider/internal/test/testkit"
	"postrider/node"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

const (
	adminToken = "admin-0123456789abcdef"
	inputToken = "input-0123456789abcdef"
)

// echo stores its input as the state and publishes it. Some input types make it fail, call a tool or end the run.
func echo(_ context.Context, s agent.Step) (agent.Effects, error) {
	effects := agent.Effects{State: s.Input.Data, Events: []agent.Event{{Type: "echoed", Data: s.Input.Data}}}
	switch s.Input.Type {
	case "terminal", "retryable":
		return effects, &agent.Error{Code: agent.Code(s.Input.Type), Message: "cannot read " + string(s.Input.Data)}
	case "pay", "lose":
		effects.Calls = []agent.Call{{Tool: s.Input.Type, Args: s.Input.Data}}
	case "done":
		effects.Next = agent.Done
	}
	return effects, nil
}

// site is a running node, and a client that uses its console like a browser without scripts.
type site struct {
	*node.Node
	t      *testing.T
	client *http.Client
}

// newSite starts a node that hosts echo as agent a, without a relay, and logs in. change may be nil.
func newSite(t *testing.T, change func(*node.Options)) *site {
	t.Helper()
	t.Parallel()
	dir := t.TempDir()
	o := node.Options{Name: "n1", Agents: map[string]agent.Agent{"a": agent.Func(echo)}, Logger: slog.New(slog.NewTextHandler(t.Output(), nil)),
		Listen: "127.0.0.1:0", AdminTokenFile: filepath.Join(dir, "admin"), TokenFile: filepath.Join(dir, "input"), Steps: node.Steps{MaxAttempts: 1}}
	must(t, os.WriteFile(o.AdminTokenFile, []byte(adminToken), 0o600))
	must(t, os.WriteFile(o.TokenFile, []byte(inputToken), 0o600))
	if change != nil {
		change(&o)
	}
	n, err := node.Open(t.Context(), filepath.Join(dir, "node.db"), o)
	must(t, err)
	done := make(chan error, 1)
	go func() { done <- n.Run(context.Background()) }()
	t.Cleanup(func() { must(t, cmp.Or(n.Close(), <-done)) })
	s := (&site{Node: n, t: t}).visitor()
	if o.AdminTokenFile != "" {
		s.get("/login").submit("Log in", "token", adminToken).wantStatus(200)
	}
	return s
}

// visitor returns a client for the same node that has not logged in.
func (s *site) visitor() *site {
	jar, _ := cookiejar.New(nil)
	// The connection is reused, because the server closes a new one if the machine stalls for 5 seconds before the request.
	client := &http.Client{Jar: jar, Timeout: testkit.Timeout, Transport: &http.Transport{}}
	s.t.Cleanup(client.CloseIdleConnections)
	return &site{s.Node, s.t, client}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// send stores an input for agent a, and waits until it is consumed or needs an operator.
func (s *site) send(run, typ, data string) {
	s.t.Helper()
	sent, err := s.Send(s.t.Context(), node.Input{Agent: "a", Run: run, Type: typ, Data: []byte(data)})
	must(s.t, err)
	_ = s.Wait(s.t.Context(), sent) // some inputs are meant to fail
}

func (s *site) show(run string) query.RunDetail {
	s.t.Helper()
	d, err := query.Show(s.t.Context(), s.Store(), "default", run)
	must(s.t, err)
	return d
}

// page is a response, after any redirects.
type page struct {
	*site
	*http.Response
	source string
	root   *html.Node
}

// do sends a request. header holds alternating names and values.
func (s *site) do(method, path string, form url.Values, header ...string) *page {
	s.t.Helper()
	r, err := http.NewRequest(method, "http://"+s.HTTPAddr()+path, strings.NewReader(form.Encode()))
	must(s.t, err)
	r.Header.Set("Accept", "text/html")
	if form != nil {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	r.Host = cmp.Or(r.Header.Get("Host"), r.Host)
	resp, err := s.client.Do(r)
	must(s.t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	must(s.t, err)
	root, err := html.Parse(strings.NewReader(string(body)))
	must(s.t, err)
	return &page{s, resp, string(body), root}
}

func (s *site) get(path string) *page {
	s.t.Helper()
	return s.do("GET", path, nil)
}

// await reloads a page until it has a text.
func (s *site) await(path, want string) (p *page) {
	s.t.Helper()
	testkit.Eventually(s.t, path+" to show "+want, func() bool {
		p = s.get(path)
		return strings.Contains(textOf(p.root), want)
	})
	return p
}

func textOf(n *html.Node) string {
	var b strings.Builder
	for d := range n.Descendants() {
		if d.Type == html.TextNode {
			b.WriteString(d.Data)
		}
	}
	return b.String()
}

func attribute(n *html.Node, name string) string {
	if i := slices.IndexFunc(n.Attr, func(a html.Attribute) bool { return a.Key == name }); i >= 0 {
		return n.Attr[i].Val
	}
	return ""
}

func elements(root *html.Node, tag string) (list []*html.Node) {
	for n := range root.Descendants() {
		if n.Type == html.ElementNode && n.Data == tag {
			list = append(list, n)
		}
	}
	return list
}

// find returns the first element with a tag and a text, or nil.
func (p *page) find(tag, text string) *html.Node {
	for _, n := range elements(p.root, tag) {
		if textOf(n) == text {
			return n
		}
	}
	return nil
}

func (p *page) mustFind(tag, text string) *html.Node {
	p.t.Helper()
	n := p.find(tag, text)
	if n == nil {
		p.t.Fatalf("%s has no <%s> %q:\n%s", p.Request.URL, tag, text, textOf(p.root))
	}
	return n
}

func (p *page) follow(label string) *page {
	p.t.Helper()
	return p.get(attribute(p.mustFind("a", label), "href"))
}

// submit sends the first form that has a button with the label. typed holds alternating names and values.
func (p *page) submit(label string, typed ...string) *page {
	p.t.Helper()
	form := p.mustFind("button", label)
	for form.Data != "form" {
		form = form.Parent
	}
	values := url.Values{}
	for _, input := range elements(form, "input") {
		values.Set(attribute(input, "name"), attribute(input, "value"))
	}
	for _, area := range elements(form, "textarea") {
		values.Set(attribute(area, "name"), textOf(area))
	}
	for _, list := range elements(form, "select") {
		values.Set(attribute(list, "name"), attribute(list.FirstChild, "value"))
	}
	for i := 0; i < len(typed); i += 2 {
		if !values.Has(typed[i]) {
			p.t.Fatalf("the form of %q has no field %s", label, typed[i])
		}
		values.Set(typed[i], typed[i+1])
	}
	return p.do("POST", attribute(form, "action"), values)
}

// column returns the cells of all tables under a heading.
func (p *page) column(heading string) (cells []string) {
	for _, cell := range elements(p.root, "td") {
		if attribute(cell, "data-label") == heading {
			cells = append(cells, textOf(cell))
		}
	}
	return cells
}

func (p *page) wantStatus(status int) *page {
	p.t.Helper()
	if p.StatusCode != status {
		p.t.Fatalf("%s %s: status %d, want %d:\n%s", p.Request.Method, p.Request.URL, p.StatusCode, status, textOf(p.root))
	}
	return p
}

func (p *page) wantText(texts ...string) *page {
	p.t.Helper()
	for _, want := range texts {
		if got := textOf(p.root); !strings.Contains(got, want) {
			p.t.Fatalf("%s does not show %q:\n%s", p.Request.URL, want, got)
		}
	}
	return p
}

func (p *page) wantNoText(text string) *page {
	p.t.Helper()
	if got := textOf(p.root); strings.Contains(got, text) {
		p.t.Fatalf("%s shows %q:\n%s", p.Request.URL, text, got)
	}
	return p
}
