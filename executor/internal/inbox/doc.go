// Package inbox admits, deduplicates, stores and routes inputs.
//
// Inputs come from Submit (CLI, HTTP, Go), Receive (MQTT), and DeliverLocal or DeliverRouted (a step's commands). Each
// builds an Arrival, and enqueue stores it together with its ID, so an ID counts as seen only if its input is stored.
// An input for another node stays unassigned, without a run, until the Router moves it to the outbox or the Forwarder
// sends it.
package inbox
