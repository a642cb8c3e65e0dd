package errcode

import (
	"errors"
	"fmt"
	"testing"
)

func TestOnlyTheNodeRefusesAReply(t *testing.T) {
	for _, refusal := range []error{ErrInvalidEffects, ErrInvalidReply} {
		err := fmt.Errorf("agent a, step 2 of default/r: %w: unknown field", refusal)
		if !IsRefusal(err) {
			t.Errorf("%v is no refusal", err)
		}
		if IsRefusal(errors.New(err.Error())) {
			t.Errorf("an agent's error with the words %q is a refusal", err)
		}
	}
}
