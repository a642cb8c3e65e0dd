package record

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"
)

// databaseIDLength is the number of hexadecimal digits in a database ID.
const databaseIDLength = 12

// DatabaseID returns the identity of the node database that stores clientID in its meta table. Backups and restores
// preserve that value, so they preserve the identity. Epochs can be compared only between messages with the same
// identity.
//
// The ID is a hash, so that it does not reveal the MQTT client ID to consumers.
func DatabaseID(clientID string) string {
	sum := sha256.Sum256([]byte(clientID))
	return hex.EncodeToString(sum[:databaseIDLength/2])
}

// checkDatabaseID validates a database ID. It may be empty, as in the events of version 0.1.0.
func checkDatabaseID(s string) error {
	if s != "" && (len(s) != databaseIDLength || strings.Trim(s, "0123456789abcdef") != "") {
		return fmt.Errorf("%.40q is not %d lowercase hexadecimal digits", s, databaseIDLength)
	}
	return nil
}
