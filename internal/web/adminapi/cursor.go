package adminapi

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"hash/crc32"
	"maps"

	"postrider/internal/ops"
)

// position holds the sort key of a page's last item. Each list uses the fields that it needs. A key stays valid when its row is
// deleted. The zero value is the start of a list.
type position struct {
	Tenant string `json:"t,omitempty"`
	Node   string `json:"n,omitempty"`
	Name   string `json:"r,omitempty"` // the name of a run or a fold
	Branch string `json:"b,omitempty"`
	Number int64  `json:"i,omitempty"` // a row, a step, an LSN or an offset
	US     int64  `json:"u,omitempty"`
}

// cursor returns the position as text. Its checksum covers the scope, which identifies the list, so a cursor that is damaged
// or from another list is refused instead of skipping items. It is no secret: a made-up cursor only selects another page.
func (p position) cursor(scope string) string {
	key := ops.AppendJSON(nil, p)
	sum := crc32.Update(crc32.ChecksumIEEE([]byte(scope)), crc32.IEEETable, key)
	return base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(key, sum))
}

// parseCursor is the inverse of position.cursor.
func parseCursor(text, scope string) (p position, ok bool) {
	b, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || len(b) < crc32.Size || json.Unmarshal(b[:len(b)-crc32.Size], &p) != nil || p.Number < 0 || p.cursor(scope) != text {
		return position{}, false
	}
	return p, true
}

// scope identifies the list that a request selects: its path and its filters.
func (q *request) scope() string {
	filters := maps.Clone(q.query)
	for _, name := range []string{"cursor", "limit", "data"} {
		delete(filters, name)
	}
	return q.http.URL.Path + "?" + filters.Encode()
}
