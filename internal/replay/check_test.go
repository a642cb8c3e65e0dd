package replay

import "testing"

func TestMissingArgument(t *testing.T) {
	for args, want := range map[string]string{
		`{"order":1,"cents":2}`:  "",
		`{"order2":1,"cents":2}`: "",
		`{"e":1,"t":2}`:          "",
		`{"order":1}`:            "cents",
		`{"order":1,"euros":2}`:  "cents",
	} {
		if got := missingArgument([]byte(`{"required":["order","cents"]}`), []byte(args)); got != want {
			t.Errorf("%s lacks %q, want %q", args, got, want)
		}
	}
}

func TestTypesAreNoRenamedArgument(t *testing.T) {
	t.Parallel()
	if got := missingArgument([]byte(`{"required":["id"]}`), []byte(`{"postrider/types":{}}`)); got != "id" {
		t.Errorf("the missing argument is %q, want id", got)
	}
}
