package record

import "fmt"

// Outcome is the result of delivering a command to the receiving node.
type Outcome string

// The outcomes of a receipt.
const (
	Stored    Outcome = "stored"
	Duplicate Outcome = "duplicate"
	Conflict  Outcome = "conflict"
	DeadInput Outcome = "dead"
)

// Receipt reports the outcomes of commands to the node that sent them.
type Receipt struct {
	From string `json:"from"` // the receiving node
	// Announce asks the addressed node to publish its birth again. Such a receipt has no items.
	Announce bool          `json:"announce,omitempty"`
	Epoch    int64         `json:"epoch"` // the receiver's epoch; after a restore to a later epoch, it may have lost the commands
	Items    []ReceiptItem `json:"items"`
	DB       string        `json:"db,omitempty"` // of the receiver
}

// ReceiptItem is the shared outcome of some commands from one branch. Each range holds a first and a last LSN, inclusive.
type ReceiptItem struct {
	Tenant  string     `json:"tenant"`
	Run     string     `json:"run"`
	Branch  string     `json:"branch"`
	Ranges  [][2]int64 `json:"ranges"`
	Outcome Outcome    `json:"outcome"`
}

// Append appends the message to dst as JSON.
func (m *Receipt) Append(dst []byte) []byte {
	dst = appendField(dst, `{"from":`, m.From)
	if m.Announce {
		dst = append(dst, `,"announce":true`...)
	}
	dst = appendNumber(dst, `,"epoch":`, m.Epoch)
	dst = appendList(dst, `,"items":`, m.Items, func(dst []byte, it ReceiptItem) []byte {
		dst = appendField(dst, `{"tenant":`, it.Tenant)
		dst = appendField(dst, `,"run":`, it.Run)
		dst = appendField(dst, `,"branch":`, it.Branch)
		dst = appendList(dst, `,"ranges":`, it.Ranges, func(dst []byte, g [2]int64) []byte {
			return append(appendNumber(appendNumber(dst, "[", g[0]), ",", g[1]), ']')
		})
		return append(appendField(dst, `,"outcome":`, string(it.Outcome)), '}')
	})
	return append(appendOptional(dst, `,"db":`, m.DB), '}')
}

// ParseReceipt parses and validates a receipt.
func ParseReceipt(b []byte) (Receipt, error) {
	// Decode each range into a slice, because encoding/json silently accepts a JSON array of the wrong length for a Go array.
	var w struct {
		From     string `json:"from"`
		Epoch    int64  `json:"epoch"`
		DB       string `json:"db,omitempty"`
		Announce bool   `json:"announce"`
		Items    []struct {
			ReceiptItem
			Ranges [][]int64 `json:"ranges"`
		} `json:"items"`
	}
	c := unmarshal("receipt", b, &w)
	m := Receipt{From: w.From, Epoch: w.Epoch, DB: w.DB, Announce: w.Announce, Items: []ReceiptItem{}}
	c.database("db", m.DB)
	c.name("from", m.From)
	c.atLeast("epoch", m.Epoch, 0)
	for _, it := range w.Items {
		c.name("items.tenant", it.Tenant)
		c.run("items.run", it.Run)
		c.branch("items.branch", it.Branch)
		switch it.Outcome {
		case Stored, Duplicate, Conflict, DeadInput:
		default:
			c.fail("items.outcome", fmt.Errorf("%.40q is not a known outcome", it.Outcome))
		}
		item := it.ReceiptItem
		for _, g := range it.Ranges {
			if len(g) != 2 {
				c.fail("items.ranges", fmt.Errorf("must have 2 numbers per range, got %d", len(g)))
				break
			}
			c.lsnRange("items.ranges", g[0], g[1])
			item.Ranges = append(item.Ranges, [2]int64{g[0], g[1]})
		}
		m.Items = append(m.Items, item)
	}
	return m, c.err
}
