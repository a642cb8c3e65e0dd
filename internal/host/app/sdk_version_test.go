package app

import (
	"strings"
	"testing"
)

// TestOldSDKsWorkOrAreRefused in package sdktest has the real SDKs.
func TestOnlyAnOldSDKIsRefused(t *testing.T) {
	t.Parallel()
	const (
		traits  = `"pure":true,"unattended":true,`
		devices = traits + `"inputs":[],"results":["*"]`
		lamps   = `{"agent":"lamp","run":"lamp-Living Room"},{"agent":"b"},{"agent":"lamp","run":"lamp-Hall"}`
	)
	for name, c := range map[string]struct{ server, strict, agent, connects, want string }{
		"before 0.5.0":     {sdkServerName, "null", `"pure":true`, "", "older than 0.5.0; run postrider sdk"},
		"devices of 0.5.0": {sdkServerName, "false", devices, lamps, "lamp need a newer SDK than 0.5.0; run postrider sdk"},

		"no SDK":           {"other", "null", devices, lamps, ""},
		"declared devices": {sdkServerName, "false", devices + `,"devices":{"lock":true}`, lamps, ""},
		"a listed input":   {sdkServerName, "true", traits + `"inputs":[{"type":"postrider.call.result"}],"results":["*"]`, lamps, ""},
		"no results":       {sdkServerName, "true", traits + `"inputs":[],"results":[]`, lamps, ""},
		"unlisted inputs":  {sdkServerName, "true", traits + `"results":["*"]`, lamps, ""},
		"attended":         {sdkServerName, "true", `"pure":true,"inputs":[],"results":["*"]`, lamps, ""},

		// A class whose handlers take only topics, connects and the results of a tool named "*" lists no input either.
		"no connect":          {sdkServerName, "true", devices, "", ""},
		"the default connect": {sdkServerName, "true", devices, `{"agent":"lamp"}`, ""},
		"a connect for all":   {sdkServerName, "true", devices, `{"agent":"lamp","run":"lamp-1"},{"agent":"lamp","run":"*"}`, ""},
	} {
		d, err := parseDeclaration([]byte(`{"version":1,"strict":`+c.strict+`,"connects":[`+c.connects+`],
			"agents":[{"name":"lamp","kind":"handler",`+c.agent+`},{"name":"b"}]}`), nil)
		if err != nil {
			t.Fatal(err)
		}

		got := ""
		if err := d.checkSDK(c.server); err != nil {
			got = err.Error()
		}
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
