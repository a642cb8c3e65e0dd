package durabletest

import (
	"context"
	"fmt"
	"slices"

	"postrider/internal/sqlite"
	"postrider/node"
)

// uncertainCalls has the calls whose outcome is unknown, and that the test has not decided.
type uncertainCalls []uncertainCall

type uncertainCall struct {
	row               int64
	run, tool, reason string
	ended             bool // its run is unattended, and has continued
	expected          bool
}

// search keeps the calls that have ended, because retention may remove them.
func (calls *uncertainCalls) search(ctx context.Context, s *node.Store) error {
	found, err := sqlite.All(ctx, s, "search for uncertain calls", `
		SELECT c.id, r.name, c.tool, c.error, c.finished
		FROM call c CROSS JOIN run r ON r.id = c.run
		WHERE c.status = 'uncertain' OR c.outcome = 'uncertain'
		ORDER BY c.id`,
		nil, func(c *uncertainCall) []any { return []any{&c.row, &c.run, &c.tool, &c.reason, &c.ended} })

	*calls = slices.DeleteFunc(*calls, func(c uncertainCall) bool { return !c.ended })
	for _, c := range found {
		if !slices.ContainsFunc(*calls, func(known uncertainCall) bool { return known.row == c.row }) {
			*calls = append(*calls, c)
		}
	}
	return err
}

func (calls uncertainCalls) expect(run string) {
	for i := range calls {
		if calls[i].run == run {
			calls[i].expected = true
		}
	}
}

func (calls uncertainCalls) overlooked() (list []string) {
	const rule = "A call fails only if its tool returns durable.Fail."
	for _, c := range calls {
		text := fmt.Sprintf("the call of %s in run %s is uncertain: %s\n%s", c.tool, c.run, c.reason, rule)
		switch {
		case !c.ended:
			list = append(list, text+" If the test expects this, decide the call with Resolve or Retry.")
		case !c.expected:
			list = append(list, text+" If the test expects this, read the run with Show.")
		}
	}
	return list
}
