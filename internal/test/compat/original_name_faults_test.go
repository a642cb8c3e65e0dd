//go:build faults

package compat

import "testing"

func TestReleasesAcceptOriginalNames(t *testing.T) {
	t.Parallel()
	const run = "Kuche-vhwioltgde"
	broker := startBroker(t)
	sender, receiver := current(t, t.TempDir()), lastRelease(t, t.TempDir())
	fold := lastRelease(t, sender.dir)
	serveReceiver := "serve --node n2 --agent counter=go:counter --broker " + broker
	receiver.start(serveReceiver).stop() // the broker keeps its session
	folding := fold.start("fold --broker " + broker)
	sender.start("serve --node n1 --agent a=exec:agent.sh --broker " + broker)

	sender.run("send counter@n2 Спальня")
	sender.emit("Küche", "one")
	sender.awaitSQL(`SELECT count(*) = 1 FROM outbox WHERE attributes LIKE '%Спальня%'`)
	receiver.start(serveReceiver)
	receiver.awaitStep("Spalnya-zgap46fvoj", 1)

	fold.awaitOutput("fold show "+run+" -o json", `"one"`)
	folding.stop()
	sender.expect("fold ls --search KÜCH -o json", `"original_name":"Küche"`)
	sender.start("fold --broker " + broker).stop()
	sender.expect("fold show Küche -o json", `"run":"`+run+`","original_name":"Küche"`)
}
