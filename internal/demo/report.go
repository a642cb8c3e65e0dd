package demo

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
)

func (f *Figures) writeJSON(w io.Writer) error { return json.NewEncoder(w).Encode(f) }

// printTable shows the figures.
func (f *Figures) printTable(s *screen) {
	s.println("")
	for _, r := range []struct {
		name string
		n    int64
		note string
	}{
		{"records committed", f.Committed, "by the node"},
		{"  folded exactly once", f.Folded, "the history of the runs"},
		{"  withheld", f.Withheld, "rewound, never shipped"},
		{"  undone", f.Undone, "rewound, sent by then"},
		{"deliveries", f.Deliveries, "to the fold"},
		{"  duplicates among them", f.Duplicates, "changed nothing"},
		{"out of order", f.OutOfOrder, ""},
		{"escaped", f.Escaped, "rewound, and yet sent"},
		{"lost", f.Lost, ""},
	} {
		s.println(strings.TrimRight(fmt.Sprintf("   %-24s%7s  %s", r.name, comma(r.n), r.note), " "))
	}
	s.println("")
}

// printKept prints commands that inspect the kept databases.
func printKept(s *screen, self, db, foldDB string) {
	s.heading("", "Both databases are kept")
	for _, c := range []string{"runs show run-1 --db " + db, "outbox stats --db " + db, "fold show run-1 --db " + foldDB, "fold verify --db " + foldDB} {
		s.println("   " + self + " " + c)
	}
}

// printNextSteps suggests commands to try.
func printNextSteps(s *screen, self string) {
	s.heading("", "What to try next")
	for _, c := range [][2]string{
		{self + " dev", "a node of your own"},
		{self + " send counter run-1", "from another terminal"},
		{self + " fold show run-1", "what arrived"},
		{self + " rewind run-1 --to 0", "take it back"},
		{"make test", "what holds, tested"},
	} {
		s.println(fmt.Sprintf("   %-29s  %s", c[0], c[1]))
	}
}
