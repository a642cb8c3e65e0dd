// Postrider runs durable agents on SQLite and publishes their results over MQTT. The commands are in internal/cli; package
// node wires and supervises the parts.
package main

import (
	"embed"
	"os"

	"postrider/internal/cli"
)

// sdkSources is embedded here because a package in sdk would be public, and one in internal cannot reach these files.
// The patterns for Python name files, because a directory would include caches and leave out names that start with "_".
//
//go:embed sdk/python/pyproject.toml sdk/python/postrider/*.py sdk/python/postrider/py.typed
//go:embed sdk/python/postrider/*/*.py sdk/python/postrider/*/*/*.py
//go:embed sdk/javascript/package.json sdk/javascript/index.* sdk/javascript/lib
//go:embed sdk/javascript/ai.* sdk/javascript/types
var sdkSources embed.FS

func main() { os.Exit(cli.Main(sdkSources)) }
