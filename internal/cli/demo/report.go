package demo

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
)

func (f *Figures) writeJSON(w io.Writer) error { return json.NewEncoder(w).Encode(f) }

// printTable prints the figures.
func (f *Figures) printTable(s *screen) {
	s.println("")
	for _, r := range []struct {
		name string
		n    int64
		note string
	}{
		{"records committed", f.Committed, "by the node"},
		{"  folded exactly once", f.Folded, "the runs' final history"},
		{"  withheld", f.Withheld, "rewound, never sent"},
		{"  undone", f.Undone, "sent, then rewound"},
		{"deliveries", f.Deliveries, "received by the fold"},
		{"  duplicates among them", f.Duplicates, "ignored by the fold"},
		{"out of order", f.OutOfOrder, ""},
		{"escaped", f.Escaped, "sent after the rewind"},
		{"lost", f.Lost, ""},
	} {
		s.println(strings.TrimRight(fmt.Sprintf("   %-24s%7s  %s", r.name, comma(r.n), r.note), " "))
	}
	s.println("")
}

// printKept prints commands that inspect the kept databases.
func printKept(s *screen, self, db, foldDB string) {
	s.heading("", "Both databases were kept. To inspect them:")
	for _, c := range []string{"runs show run-1 --db " + db, "outbox stats --db " + db, "fold show run-1 --db " + foldDB, "fold verify --db " + foldDB} {
		s.println("   " + self + " " + c)
	}
}

// printNextSteps suggests the first steps with the app that init writes.
func printNextSteps(s *screen, self string) {
	s.heading("", "What to try next: an app that charges for an order, and awaits its delivery")
	s.println("   " + self + " init shop --sdk")
	s.println("   " + self + " dev --app 'python3 shop/app.py'")

	s.println("")
	s.println("   In a second terminal:")
	s.println("   " + self + " send order order-1 --type start --data 1250")
	s.println("   " + self + " send order order-1 --type delivered")
	s.println("   " + self + " fold show order-1")
}
