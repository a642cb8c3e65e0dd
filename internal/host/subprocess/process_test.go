package subprocess

import (
	"io"
	"os"
	"testing"
	"time"
)

func TestOutputInThePipeSurvivesTheDeadline(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	w.WriteString("late")
	r.SetReadDeadline(time.Unix(1, 0))

	if got, err := io.ReadAll(&outputPipe{file: r}); err != nil || string(got) != "late" {
		t.Errorf("got %q, %v", got, err)
	}
}
