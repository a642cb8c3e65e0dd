// Postrider runs durable agents on SQLite and publishes their results over MQTT. The commands are in internal/cli; package
// node wires and supervises the parts.
package main

import (
	"os"

	"postrider/internal/cli"
)

func main() { os.Exit(cli.Main()) }
