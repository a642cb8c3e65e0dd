//go:build faults

package compat

import "testing"

// With a release on either side, commands are consumed in the order of arrival. A resend that names other predecessors
// is a duplicate, and not a conflict.
func TestReleasedPeersIgnoreCommandOrder(t *testing.T) {
	t.Parallel()
	bothWays(t, func(t *testing.T, sender, receiver binary) {
		receiver.dir = t.TempDir()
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
		receiver.awaitStep("r", 1)
		sender.awaitSQL(`SELECT count(*) = 1 FROM receipt`)

		// A running node notices a change by its commit number.
		const commit = `; UPDATE meta SET commit_seq = commit_seq + 1`
		sender.execSQL(nodeDB, `UPDATE unreceipted SET next_us = 0`+commit)
		sender.awaitSQL(`SELECT count(*) = 2 FROM receipt`)
		sender.execSQL(nodeDB, `INSERT INTO unreceipted SELECT branch, max(lsn), receiver, 0, 1, 0 FROM receipt`+commit)
		sender.awaitSQL(`SELECT count(*) = 0 FROM unreceipted`)

		receiver.awaitSQL(`SELECT group_concat(type || consumed_step) = 'second1,lost2' AND count(*) = 2 FROM inbox`)
	})
}
