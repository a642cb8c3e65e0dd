package console_test

import (
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"

	"postrider/node"
)

const bobToken = "bob-0123456789abcdef"

// newTeamSite returns a site on which alice has logged in with full access, and one for bob, who may only read.
func newTeamSite(t *testing.T) (alice, bob *site) {
	alice = newSite(t, func(o *node.Options) {
		o.Dev, o.Agents["valve"] = &node.Dev{}, valves{lockable("bed")}
		must(t, os.WriteFile(o.AdminTokenFile, []byte("full alice "+adminToken+"\nread-only bob "+bobToken), 0o600))
	})
	bob = alice.visitor()
	bob.get("/login").submit("Log in", "token", bobToken).wantStatus(200)
	return alice, bob
}

// controls lists what a page offers to change something.
func (p *page) controls() (found []string) {
	main := elements(p.root, "main")[0]
	for _, form := range elements(main, "form") {
		if attribute(form, "method") == "post" {
			found = append(found, attribute(form, "action"))
		}
	}
	for _, details := range elements(main, "details") {
		if attribute(details, "class") == "confirm" {
			found = append(found, attribute(details, "id"))
		}
	}
	for _, a := range elements(main, "a") {
		if to := attribute(a, "href"); strings.HasPrefix(to, "/send") || to == "#send" || strings.Contains(to, "/rewind") {
			found = append(found, to)
		}
	}
	return found
}

func TestReadOnlyConsoleOffersNoAction(t *testing.T) {
	alice, bob := newTeamSite(t)
	alice.await("/runs", "Devices")
	alice.setDevice("bed", "{}")
	for _, run := range []string{"twice", "twice", "retryable", "terminal", "done"} {
		alice.send(run, run, "1")
	}
	alice.await("/fleet", "online")

	// Follow the links to every page that bob can reach.
	paths, hidden := []string{"/"}, 0
	for i := 0; i < len(paths); i++ {
		p := bob.get(paths[i]).wantStatus(200).wantText("bob", "read-only")
		if found := p.controls(); len(found) > 0 {
			t.Errorf("%s offers %v", paths[i], found)
		}
		hidden += len(alice.get(paths[i]).controls())

		for _, a := range elements(elements(p.root, "body")[0], "a") {
			to, _, _ := strings.Cut(attribute(a, "href"), "?")
			to, _, _ = strings.Cut(to, "#")
			if strings.HasPrefix(to, "/") && a.Parent.Parent.Data != "footer" && !isMonitoring(to) && !slices.Contains(paths, to) {
				paths = append(paths, to)
			}
		}
	}
	if hidden < 20 {
		t.Errorf("alice has only %d controls on %v", hidden, paths)
	}
}

func isMonitoring(path string) bool {
	return path == "/metrics" || path == "/readyz" || path == "/livez"
}

func TestReadOnlySessionIsRefusedEveryAction(t *testing.T) {
	alice, bob := newTeamSite(t)
	alice.send("private-run", "retryable", "1")
	more := []string{"pause", "cancel", "force-cancel", "drop-pending", "drop-messages", "skip-undo"}
	paths := slices.Clone(actionPaths)
	for _, action := range more {
		paths = append(paths, "/runs/default/private-run/"+action)
	}

	for _, path := range paths {
		bob.do("POST", path, url.Values{"agent": {"a"}}).wantStatus(403).wantText("read-only")
	}
	for _, path := range []string{"/send", "/runs/default/private-run/rewind?to=0"} {
		bob.get(path).wantStatus(403).wantText("bob", "This admin token is read-only")
	}

	alice.get("/runs/default/private-run").wantNoText("read-only").submit("Resume")
	audit := bob.get("/audit")
	if got := slices.Concat(audit.column("Operator"), audit.column("Detail")); !slices.Equal(got, []string{"alice", "(console)"}) {
		t.Errorf("the audit log has %v", got)
	}
	bob.get("/").submit("Log out").wantText("Admin token")
}
