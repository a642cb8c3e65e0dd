package durablevet

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// The examples and the starter must have no finding. The guide and the README show their code.
func TestFindings(t *testing.T) {
	findings, err := analyze([]string{"./testdata/app", "postrider/examples/go/...", "postrider/internal/cli/starter/templates/shop"})
	if err != nil {
		t.Fatal(err)
	}
	source, err := os.ReadFile("testdata/app/app.go")
	if err != nil {
		t.Fatal(err)
	}

	for i, text := range strings.Split(string(source), "\n") {
		_, want, isWanted := strings.Cut(text, "// want ")
		found := slices.IndexFunc(findings, func(finding string) bool {
			return strings.Contains(finding, fmt.Sprintf("app.go:%d:", i+1)) && strings.Contains(finding, want)
		})

		switch {
		case isWanted && found < 0:
			t.Errorf("line %d has no finding with %q", i+1, want)
		case isWanted:
			findings = slices.Delete(findings, found, found+1)
		}
	}

	for _, finding := range findings {
		t.Error("false alarm:", finding)
	}
}

func TestMissingPackageIsAnError(t *testing.T) {
	if _, err := analyze([]string{"./missing"}); err == nil {
		t.Error("there is no error")
	}
}
