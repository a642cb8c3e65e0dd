package record

import (
	"encoding/json"
	"fmt"
)

// Control messages are JSON. Their parsers validate every name and number, and ignore unknown fields so that later versions
// can add more. A field named DB holds a DatabaseID, and is empty in the messages of earlier versions.

// checker validates the fields of a control message and keeps the first error.
type checker struct {
	what string
	err  error
}

func unmarshal(what string, b []byte, v any) *checker {
	c := &checker{what: what}
	if err := json.Unmarshal(b, v); err != nil {
		c.err = fmt.Errorf("parse %s: %w", what, err)
	}
	return c
}

func (c *checker) fail(field string, err error) {
	if err != nil && c.err == nil {
		c.err = fmt.Errorf("parse %s: %s %w", c.what, field, err)
	}
}

func (c *checker) name(field, s string)   { c.fail(field, CheckName(s)) }
func (c *checker) run(field, s string)    { c.fail(field, CheckRun(s)) }
func (c *checker) branch(field, s string) { c.fail(field, CheckBranch(s)) }

func (c *checker) database(field, s string) { c.fail(field, checkDatabaseID(s)) }

func (c *checker) text(field, s string) {
	c.fail(field, CheckText(s))
	if s == "" {
		c.fail(field, fmt.Errorf("is empty"))
	}
}

func (c *checker) atLeast(field string, n, least int64) {
	if n < least {
		c.fail(field, fmt.Errorf("%d is below %d", n, least))
	}
}

func (c *checker) lsnRange(field string, from, to int64) {
	if from < 1 || to < from {
		c.fail(field, fmt.Errorf("%d to %d is not a valid LSN range", from, to))
	}
}

func (c *checker) lineage(field, branch string, gen, epoch int64, parent string, forkLSN int64) {
	c.branch(field+".branch", branch)
	c.atLeast(field+".gen", gen, 1)
	c.atLeast(field+".epoch", epoch, 0)
	if parent != "" {
		c.branch(field+".parent", parent)
		c.atLeast(field+".fork_lsn", forkLSN, 1)
		if parent == branch {
			c.fail(field+".parent", fmt.Errorf("is the branch itself"))
		}
	} else if forkLSN != 0 {
		c.fail(field+".fork_lsn", fmt.Errorf("is %d without a parent", forkLSN))
	}
}
