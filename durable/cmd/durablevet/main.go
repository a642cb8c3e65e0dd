// Durablevet reports mistakes in the workflows of a Go app. Run it with go tool durablevet ./..., or as the -vettool of go vet.
package main

import (
	"golang.org/x/tools/go/analysis/singlechecker"

	"postrider/durable/durablevet"
)

func main() { singlechecker.Main(durablevet.Analyzer) }
