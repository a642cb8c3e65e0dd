package doctor

import "slices"

// checkInputAccess says who can send inputs over HTTP if they need a token, and senders have none of their own.
func checkInputAccess(d Options, store storeChecks) []Finding {
	if d.TokenFile != "" || slices.Contains(store.processes, "fold") { // a fold has no input routes
		return nil
	}

	switch {
	case d.AdminTokenFile != "":
		return []Finding{{"access", StateOK, "without --token-file, inputs over HTTP need an admin token with full access", ""}}
	case d.PublicURL != "":
		return []Finding{{"access", StateWarn, "--public-url is set without a token, so all inputs over HTTP are refused",
			"create a token with (umask 077; head -c 24 /dev/urandom | base64 | tee token), and add --token-file token"}}
	}
	return nil
}
