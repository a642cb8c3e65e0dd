//go:build faults

package compat

import "testing"

// resendCommands makes all resends due. A running node notices a change by its commit number.
const resendCommands = `UPDATE unreceipted SET next_us = 0; UPDATE meta SET commit_seq = commit_seq + 1`

// overtakeCommand sends the commands "lost" and "second" to a run, and starts the receiver, which gets only the second.
func overtakeCommand(t *testing.T, sender, receiver binary) {
	broker := startBroker(t)
	sender.start("serve --node n1 --agent a=exec:agent.sh --broker " + broker)
	send := func(typ string) {
		sender.run(`send a r --wait --data {"commands":[{"agent":"counter@n2","run":"r","type":"` + typ + `"}]}`)
		sender.awaitShipped()
	}

	send("lost") // the receiver has no session yet
	sender.execSQL(nodeDB, `UPDATE unreceipted SET next_us = 9e15`)
	serveReceiver := "serve --node n2 --agent counter=go:counter --broker " + broker
	receiver.start(serveReceiver).stop()
	send("second")
	receiver.start(serveReceiver)
}

func TestCommandsKeepTheirOrderBetweenVersions(t *testing.T) {
	t.Parallel()
	bothWays(t, func(t *testing.T, sender, receiver binary) {
		receiver.dir = t.TempDir()
		overtakeCommand(t, sender, receiver)
		receiver.awaitSQL(`SELECT count(*) = 1 FROM inbox WHERE type = 'second'`)

		sender.execSQL(nodeDB, resendCommands)
		receiver.awaitSQL(`SELECT group_concat(type || consumed_step ORDER BY type) IS 'lost1,second2' FROM inbox`)
	})
}
