//go:build sdk

package sdktest

import (
	"regexp"
	"strings"

	"postrider/internal/test/testkit"
)

var awaitedItem = regexp.MustCompile(`(?s)<li id="awaited-.*?</li>`)

var selectSyntax = strings.NewReplacer(`["`, "", `","`, " ", `"]`, "")

// checkWorkflowPages compares what the console derives from each journal with what the SDK says that the workflow waits for.
func (s *scenario) checkWorkflowPages() {
	for _, r := range s.runs() {
		state := fetch[struct{ State any }](s.node, r.path(), nil).State
		journal, _ := state.(object)
		if journal["postrider_journal"] == nil {
			continue
		}

		_, body, err := testkit.Fetch(s.t.Context(), "http://"+s.addr+"/runs/default/"+r.Run, "", "Authorization: Bearer "+adminToken)
		must(s.t, err)
		if journal["starts"] != nil && s.run(r.Run).Step != r.Step { // a function in flight has ended meanwhile
			continue
		}

		page := string(body)
		wantText(s.t, s.where, page, "<h2>Operations</h2>")
		for _, unwanted := range []string{"postrider_journal", "timer was dropped"} {
			if strings.Contains(page, unwanted) {
				s.t.Fatalf("%s: the page of %s has %q", s.where, r.Run, unwanted)
			}
		}

		waiting, _ := journal["waiting"].([]any)
		if len(waiting) == 1 && waiting[0] == "restart" { // which is no operation
			wantText(s.t, s.where, page, "starts the workflow again")
			waiting = nil
		}

		items := awaitedItem.FindAllString(page, -1)
		if len(items) != len(waiting) {
			s.t.Fatalf("%s: run %s waits for %q, but its page shows %q", s.where, r.Run, waiting, items)
		}
		for i, operation := range waiting {
			for _, name := range strings.Fields(selectSyntax.Replace(operation.(string)))[1:] {
				wantText(s.t, s.where, items[i], "<code>"+name+"</code>")
			}
		}
	}
}
