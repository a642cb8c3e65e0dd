package console

import (
	"net/http"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"postrider/internal/web/httpapi"
)

// Anyone may send the login form, so its limits are tight.
const (
	maxLoginForm     = 32 << 10
	loginFormTimeout = 5 * time.Second
)

// refuse responds to a request that has no admin access. It reveals nothing about the node.
func (c *Console) refuse(w http.ResponseWriter, r *http.Request, p *httpapi.Problem) {
	switch {
	case isScripted(r):
		writePlain(w, p)
	case !c.Access.Enabled():
		render(w, r, p.Status, disabledPage())
	case p.Status == http.StatusUnauthorized && r.Method == http.MethodPost:
		render(w, r, p.Status, loginForm("/", "Your session has ended, so nothing was changed. Log in, and try again."))
	case p.Status == http.StatusUnauthorized:
		render(w, r, p.Status, loginForm(currentURL(r), ""))
	default:
		render(w, r, p.Status, standalone(p.Title, h.P(text(p.Detail))))
	}
}

func (c *Console) loginPage(w http.ResponseWriter, r *http.Request) {
	if !c.Access.RequiresLogin() {
		redirect(w, r, "/")
		return
	}
	render(w, r, http.StatusOK, loginForm(localURL(r.URL.Query().Get("next"), "/"), ""))
}

func (c *Console) login(w http.ResponseWriter, r *http.Request) {
	if !c.Access.RequiresLogin() {
		redirect(w, r, "/")
		return
	}
	p := parseForm(w, r, maxLoginForm, loginFormTimeout)
	next := localURL(r.PostForm.Get("next"), "/")
	if p == nil {
		p = c.Access.Login(w, r, r.PostForm.Get("token"))
	}
	switch {
	case p == nil:
		redirect(w, r, next)
	case p.Status == http.StatusUnauthorized:
		render(w, r, p.Status, loginForm(next, "This is not the admin token."))
	default:
		render(w, r, p.Status, loginForm(next, capitalize(p.Detail)+"."))
	}
}

func (c *Console) logout(w http.ResponseWriter, r *http.Request) {
	if p := c.Access.CheckOrigin(r); p != nil {
		c.refuse(w, r, p)
		return
	}
	c.Access.Logout(w, r)
	redirect(w, r, "/login")
}

func loginForm(next, failure string) g.Node {
	return standalone("Log in",
		g.If(failure != "", h.P(h.Class("notice bad"), h.Role("alert"), text(failure))),
		h.Form(h.Method("post"), h.Action("/login"), h.Class("stack"), hidden("next", next),
			labeled("Admin token", h.Input(h.Type("password"), h.Name("token"), h.Required(), h.AutoFocus(), h.AutoComplete("current-password"))),
			button("Log in", "primary")),
		h.P(h.Class("muted"), g.Text("The token is in the file that was given to "), code("--admin-token-file"), g.Text(".")))
}

func disabledPage() g.Node {
	return standalone("The console is off",
		h.P(g.Text("The console and the admin API need a token of their own. Create one:")),
		codeBlock(g.Text("(umask 077; head -c 24 /dev/urandom | base64 > admin-token)")),
		h.P(g.Text("Then restart this process with "), code("--admin-token-file admin-token"), g.Text(", and log in with the file's content.")),
		h.P(h.Class("muted"), g.Text("These work without it: "), monitoringLinks()))
}
