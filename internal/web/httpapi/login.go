package httpapi

import (
	"cmp"
	"net"
	"net/http"
	"strconv"
	"strings"
)

// Login starts a session and sets its cookie if token, without surrounding white space, is an admin token. The new session
// replaces any that the request has. The problems are those of Authorize, except for 503. If access is open, Login only
// checks the origin.
func (a *Access) Login(w http.ResponseWriter, r *http.Request, token string) *Problem {
	if !a.Enabled() {
		return a.refuseDisabled(w, strings.TrimSpace(token))
	}
	if p := a.CheckOrigin(r); p != nil || a.o.Open {
		return p
	}
	holder, p := a.requireAdminToken(w, r, strings.TrimSpace(token), &a.adminFailures)
	if p != nil {
		return p
	}

	a.sessions.remove(sessionIDs(r))
	setSessionCookie(w, r, a.sessions.create(holder), int(sessionLifetime.Seconds()))
	return nil
}

// Logout ends the request's session, cancels the session's other requests and deletes the cookie. It ignores a cross-site
// request.
func (a *Access) Logout(w http.ResponseWriter, r *http.Request) {
	if crossSiteReason(r, a.o.ListenHost, !a.o.Open) != "" {
		return
	}
	a.sessions.remove(sessionIDs(r))
	setSessionCookie(w, r, "", -1)
}

func setSessionCookie(w http.ResponseWriter, r *http.Request, id string, maxAge int) {
	http.SetCookie(w, &http.Cookie{
		Name: cookieName(r), Value: id, Path: cookiePath(r), MaxAge: maxAge, HttpOnly: true,
		SameSite: http.SameSiteLaxMode,                                                  // with Strict, a link in an alert would lead to the login page
		Secure:   r.TLS != nil || strings.HasPrefix(r.Header.Get("Origin"), "https://"), // a proxy may have ended TLS
	})
}

// cookiePath keeps the cookie from the other applications behind a reverse proxy. A browser that has opened the server
// directly may use any path.
func cookiePath(r *http.Request) string {
	if origin := r.Header.Get("Origin"); origin != "" && !isPublicOrigin(r, origin) {
		return "/"
	}
	return cmp.Or(BasePath(r), "/")
}

// cookieName includes the port, because browsers share cookies between the ports of a host, and a node and a fold would
// overwrite each other's. A reverse proxy may hide the browser's port, so the name also has that of the public URL.
func cookieName(r *http.Request) string {
	name := "postrider_session"
	_, port, _ := net.SplitHostPort(r.Host)
	if _, err := strconv.ParseUint(port, 10, 16); err == nil {
		name += "_" + port
	}
	if public := publicURL(r); public != nil && public.Port() != "" && public.Port() != port {
		name += "_" + public.Port()
	}
	return name
}

// sessionIDs returns the values of all session cookies. Another server on the same host can set more with the same name.
func sessionIDs(r *http.Request) (ids []string) {
	for _, c := range r.CookiesNamed(cookieName(r)) {
		ids = append(ids, c.Value)
	}
	return ids
}
