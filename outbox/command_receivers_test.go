package outbox

import (
	"slices"
	"testing"

	"postrider/internal/record"
	"postrider/internal/record/control"
)

func TestCommandsAreRepeatedOnlyAfterARestoreOfTheirReceiver(t *testing.T) {
	t.Parallel()
	a, other := record.DatabaseID("a"), record.DatabaseID("other")
	state := func(db, instance string, epoch, backup int64) control.Birth {
		return control.Birth{Node: "n2", DB: db, Instance: instance, Epoch: epoch, BackupEpoch: backup, Online: true}
	}
	for name, c := range map[string]struct {
		db, instance    string // of the receipt, which is from epoch 7
		states          []control.Birth
		again, doubtful int64 // after the last state
	}{
		"same epoch":                     {a, "", []control.Birth{state(a, "i", 7, 0)}, 0, 0},
		"restored on another machine":    {a, "", []control.Birth{state(a, "j", 9, 5)}, 1, 0},
		"restored, but offline":          {a, "", []control.Birth{{Node: "n2", DB: a, Instance: "j", Epoch: 9, BackupEpoch: 5}}, 0, 0},
		"new database":                   {a, "", []control.Birth{state(other, "j", 9, 0)}, 0, 0},
		"new database, restored":         {a, "", []control.Birth{state(other, "j", 9, 7)}, 0, 0},
		"new database, then the restore": {a, "", []control.Birth{state(other, "j", 10, 0), state(a, "i", 9, 7)}, 1, 0},
		"new database, released":         {a, "", []control.Birth{state("", "j", 9, 0)}, 0, 0},
		"upgraded, then restored":        {"", "", []control.Birth{state(a, "i", 7, 0), state(a, "j", 9, 5)}, 1, 0},
		"upgraded by the restore":        {"", "", []control.Birth{state(a, "j", 9, 7)}, 1, 0},
		"upgraded, same instance":        {"", "i", []control.Birth{state(a, "i", 9, 5)}, 1, 0},
		"released, then a new database":  {"", "i", []control.Birth{state(other, "j", 9, 0)}, 0, 1},
		"state retained by 0.1.0":        {"", "i", []control.Birth{state("", "i", 9, 0)}, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newFixture(t)
			b.add(b.root("a"), command("r"))
			b.shipAll(t, b.lease())
			item := record.ReceiptItem{Tenant: "a", Run: "r0", Ranges: [][2]int64{{1, 1}}, Outcome: record.Stored}
			if err := b.store.Get(t.Context(), "SELECT ulid FROM branch", nil, &item.Branch); err != nil {
				t.Fatal(err)
			}
			if n, err := b.Receipted(t.Context(), &record.Receipt{From: "n2", Epoch: 7, DB: c.db, Items: []record.ReceiptItem{item}}); n != 1 || err != nil {
				t.Fatalf("%d commands receipted, error %v", n, err)
			}
			b.exec("UPDATE receipt SET instance = ?", c.instance) // as earlier versions have stored it
			if list, err := b.Receivers(t.Context()); !slices.Equal(list, []string{"n2"}) || err != nil {
				t.Errorf("receivers: %v, %v", list, err)
			}
			var again, doubtful int64
			for _, s := range c.states {
				var err error
				if again, doubtful, err = b.ReceiverAnnounced(t.Context(), &s); err != nil {
					t.Fatal(err)
				}
			}
			if due := b.queryInt("SELECT count(*) FROM unreceipted"); again != c.again || due != c.again || doubtful != c.doubtful {
				t.Errorf("%d scheduled, %d due, %d doubtful; want %d scheduled and %d doubtful", again, due, doubtful, c.again, c.doubtful)
			}
		})
	}
}

func TestPeersAreTheNodesOfRoutesAndStoredCommands(t *testing.T) {
	b := newFoldsFixture(t)
	b.exec("INSERT INTO route (agent, node, best_effort) VALUES ('a', 'routed', 1), ('b', 'confirmed', 0)")
	b.exec("INSERT INTO unreceipted (branch, lsn, receiver, since_us, sends, next_us) VALUES (1, 1, 'awaited', 0, 1, 0)")
	b.exec("INSERT INTO receipt (branch, lsn, hi, receiver, outcome, epoch, at_us) " +
		"VALUES (1, 2, 2, 'confirmed', 'stored', 1, 0), (1, 3, 3, 'earlier', 'stored', 1, 0)")

	got, err := b.Peers(t.Context())
	if want := []string{"awaited", "confirmed", "earlier", "routed"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}
