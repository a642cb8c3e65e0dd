package llm

import "context"

// traceparentKey carries the trace of the input that is being answered to each request of a turn, including the probes.
type traceparentKey struct{}

func traceparentOf(ctx context.Context) string {
	traceparent, _ := ctx.Value(traceparentKey{}).(string)
	return traceparent
}

// NextTraceparent tells the executor the trace of the input that a step without input works on. That may be a queued input,
// whose calls and answer must not join the trace of the input before it.
func (*Agent) NextTraceparent(state []byte) string {
	switch s, err := parseState(state); {
	case err != nil:
	case s.Current != nil:
		return s.Current.Traceparent
	case len(s.Queued) > 0:
		return s.Queued[0].Traceparent
	}
	return ""
}
