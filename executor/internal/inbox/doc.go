// Package inbox admits, deduplicates, stores and routes inputs.
//
// Inputs come from Submit (CLI, HTTP, Go), Receive (MQTT), and DeliverLocal or DeliverRouted (a step's commands). Each
// builds an Arrival, and enqueue stores it together with its ID, so an ID counts as seen only if its input is stored.
// An input for another node stays unassigned, without a run, until the Router moves it to the outbox or the Forwarder
// sends it. Package inputstate changes the state of a stored input.
//
//	submit.go, receive.go, commands.go     the sources of inputs; results.go adds the results of calls
//	admission.go                           the limits at which inputs are refused
//	arrival.go, enqueue.go, dedup.go       storing an input once, or as a dead letter
//	audit.go                               the audit entries of operators' locks
//	order.go, order_release.go             received commands that wait for a predecessor
//	runs.go, timers.go                     starting runs, and following the wall clock
//	destination.go, unassigned.go          finding the inputs that belong to another node
//	router.go, forwarder.go, handover.go   sending them there
//	skip*.go                               stale MQTT inputs
//	position.go, catchup.go                the order of inputs after downtime
//	workflow.go                            the inputs that a workflow waits for
//	started.go                             a program's signals and cancellations, which need a run that has a start
//	question.go, answer.go                 the answers that the node gives in place of a run, and late answers
//	cancel.go                              the cancellation of a run, by an operator or by its parent
//	qualify.go                             the IDs of commands after a rollback
//	series.go, rearm.go                    the runs that one schedule or topic starts; timers that are set again
//	topic_wait.go, device.go               waits for a topic; the connect inputs of devices
//	device_control.go                      the cancellation and the pause of a device, and its queued holds
//	original_name.go, stall.go             a run's name as it was written; a look at a run's next input
//	state.go                               an input's state as SQL
//
// Most of its tests are in package executor.
package inbox
