package mqtt

import (
	"errors"
	"testing"

	paho "github.com/eclipse/paho.mqtt.golang"
)

type finishedToken struct {
	paho.Token
	err error
}

func (t finishedToken) Error() error { return t.err }

func TestRequestThatPahoDidNotTakeIsRepeated(t *testing.T) {
	t.Parallel()
	stalled, other := errors.New("publish was broken by timeout"), errors.New("no message IDs available")
	for name, c := range map[string]struct {
		ended   error
		results []error
	}{
		"until it is taken":          {nil, []error{stalled, stalled, nil}},
		"not after another error":    {nil, []error{stalled, other}},
		"not on a closed connection": {ErrClosed, []error{stalled}},
	} {
		calls := 0
		token := (&session{err: c.ended}).submit(func() paho.Token {
			calls++
			return finishedToken{err: c.results[calls-1]}
		})
		if want := c.results[len(c.results)-1]; calls != len(c.results) || !errors.Is(token.Error(), want) {
			t.Errorf("%s: %d calls ended with %v", name, calls, token.Error())
		}
	}
}
