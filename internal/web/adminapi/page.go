package adminapi

import "postrider/internal/ops"

const (
	defaultLimit = 100
	maxLimit     = 1000
	maxPageBytes = 4 << 20 // a page ends with the item that reaches this size
)

// page collects the items of one response.
type page struct {
	limit int
	after position // the position of the last item added, or at first that of the request's cursor
	more  bool     // further items may follow

	scope string
	items [][]byte
	bytes int
}

// page reads the parameters limit and cursor.
func (q *request) page() *page {
	p := &page{limit: q.limit(), scope: q.scope()}
	if cursor := q.optional("cursor"); cursor != "" {
		var ok bool
		if p.after, ok = parseCursor(cursor, p.scope); !ok {
			q.refuse("cursor", "is not the next_cursor of this list with these filters")
		}
	}
	return p
}

func (q *request) limit() int { return int(q.number("limit", defaultLimit, 1, maxLimit)) }

func (p *page) full() bool { return len(p.items) >= p.limit || p.bytes >= maxPageBytes }

// add appends an item. If the page is full, it instead notes that more items follow and returns false. A list thus finds out
// whether it has ended by reading one item more than the limit.
func (p *page) add(item []byte, at position) bool {
	if p.full() {
		p.more = true
		return false
	}
	p.items, p.bytes, p.after = append(p.items, item), p.bytes+len(item), at
	return true
}

// fill adds items until the page is full, and returns its JSON. more reports whether the list goes on after these items.
func fill[T any](p *page, items []T, more bool, convert func(*T) ([]byte, position)) []byte {
	p.more = more
	for i := range items {
		if !p.add(convert(&items[i])) {
			break
		}
	}
	return p.json()
}

func (p *page) json() []byte {
	if p.more {
		return listJSON(p.items, p.after.cursor(p.scope))
	}
	return listJSON(p.items, nil)
}

// listJSON returns the envelope of every list. next is a cursor or nil.
func listJSON(items [][]byte, next any) []byte {
	return ops.Object("items", ops.Array(items), "next_cursor", next)
}
