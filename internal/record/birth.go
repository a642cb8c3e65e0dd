package record

// Birth is the retained message that announces a node as online. With Online false, it is the node's MQTT will.
type Birth struct {
	Node     string   `json:"node"`
	Instance string   `json:"instance"` // random ID stored next to the database; distinguishes the database from a copy
	Epoch    int64    `json:"epoch"`
	ShipSeq  int64    `json:"ship_seq"` // sequence number of the last shipment
	Online   bool     `json:"online"`
	Tenants  []string `json:"tenants"`
	Public   []string `json:"public"` // agents that accept inputs from any publisher

	DB          string `json:"db,omitempty"`
	FirstEpoch  int64  `json:"first_epoch,omitempty"`  // shows which of two databases is older; 0 from earlier versions
	BackupEpoch int64  `json:"backup_epoch,omitempty"` // epoch of the backup that was last restored; 0 if there was none or it is unknown
	// Session is a hash of the client ID that receives the node's inputs. It shows whether two databases share that session.
	Session string `json:"session,omitempty"`
}

// Append appends the message to dst as JSON.
func (m *Birth) Append(dst []byte) []byte {
	dst = appendField(dst, `{"node":`, m.Node)
	dst = appendField(dst, `,"instance":`, m.Instance)
	dst = appendNumber(dst, `,"epoch":`, m.Epoch)
	dst = appendNumber(dst, `,"ship_seq":`, m.ShipSeq)
	dst = appendBool(dst, `,"online":`, m.Online)
	dst = appendList(dst, `,"tenants":`, m.Tenants, appendString)
	dst = appendList(dst, `,"public":`, m.Public, appendString)
	dst = appendOptional(dst, `,"db":`, m.DB)
	dst = appendNonzero(dst, `,"first_epoch":`, m.FirstEpoch)
	dst = appendNonzero(dst, `,"backup_epoch":`, m.BackupEpoch)
	dst = appendOptional(dst, `,"session":`, m.Session)
	return append(dst, '}')
}

// ParseBirth parses and validates a birth message or a will.
func ParseBirth(b []byte) (Birth, error) {
	var m Birth
	c := unmarshal("birth", b, &m)
	c.name("node", m.Node)
	c.text("instance", m.Instance)
	c.atLeast("epoch", m.Epoch, 0)
	c.atLeast("ship_seq", m.ShipSeq, 0)
	c.database("db", m.DB)
	c.atLeast("first_epoch", m.FirstEpoch, 0)
	c.atLeast("backup_epoch", m.BackupEpoch, 0)
	c.fail("session", CheckText(m.Session))
	for _, s := range m.Tenants {
		c.name("tenants", s)
	}
	for _, s := range m.Public {
		c.name("public", s)
	}
	return m, c.err
}
