package testkit

// Must ends the test if err is not nil.
func Must(t T, err error) {
	if err != nil {
		t.Helper() // only here, because it is too slow for a benchmark's loop
		t.Fatalf("%v", err)
	}
}
