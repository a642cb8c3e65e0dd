package scenariotest

import "cmp"

// withAll lists the scenarios whose gather is durable.All, as it is throughout interruption.json.
// In the others, it is durable.Go and Wait.
var withAll = []string{
	"calls: a failed branch withdraws an approval",
	"cleanup: a failure in a gather cancels a branch after its cleanup block",
	"cleanup: a failure in a gather inside a cleanup block cancels the other branches",
	"gather: a started call finishes and is undone",
	"gather: a stopped branch publishes in finally",
	"gather: the branches stop if the workflow cannot recover",
	"gather: the failing step makes its last call",
	"gather: the undo waits for an interrupted child",
	"pending: a failure is pending while a started call delays it",
	"strict: a branch cleans up after its call is withdrawn",
	"strict: a branch's call is withdrawn even if it was started before the gather",
	"strict: a child continues without approvals, and its undo can be approved",
	"strict: a child is told of a failure once",
	"strict: a failure withdraws no approval outside its gather",
	"strict: a gather that is itself a branch fails with its first branch",
	"strict: a withdrawal does not wait for another branch's function",
	"strict: a withdrawal reaches a grandchild, and outlasts a restart",
	"strict: nobody can approve a branch of a gather that has failed",
}

// exceptions lists the scenarios that Go does not pass, by reason. An entry is "FILE: NAME", and then "#" and the numbers
// of the combinations if others pass.
var exceptions = map[string][]string{
	"a cancelled branch makes no call outside Cleanup": {
		"interruption: a cancelled branch cleans up",
		"interruption: a finally block is not cancelled",
		"interruption: a wait in a finally block is not cancelled",
		"gather: the failing step makes its last call",
		"strict: a branch cleans up after its call is withdrawn",
		"strict: a child continues without approvals, and its undo can be approved",
	},
	"All takes functions, and cancels no operation that has started before it": {
		"interruption: a failure cancels nothing outside its gather #3-4",
		"strict: a branch's call is withdrawn even if it was started before the gather",
		"strict: a failure withdraws no approval outside its gather #5",
	},
	"All has no option to let the other branches continue": {
		"interruption: an earlier failure cancels nothing",
		"interruption: that declaration needs no guard #1",
		"interruption: the other branches continue if the gather declares that",
	},
	"it has the operations with which the SDKs stop a gather": {
		"interruption: a call is not made beside a check that has already failed",
		"interruption: a started idempotent call keeps its retries",
		"journals/3: a failure in a gather",
		"journals/3: the end of an interruption",
		"journals/3: the interruption of a gather",
		"strict: a withdrawal does not wait for another branch's function",
	},
	"the workflow may continue after the error of All": {
		"interruption: a workflow that restarts without a cancelled branch's work pauses",
		"interruption: a workflow that returns without a cancelled branch's work pauses",
		"interruption: an unattended workflow fails in place of that pause",
		"strict: fail_fast ends the workflow whatever surrounds it",
		"strict: of the failing step's calls, fail_fast makes only those that nothing awaits",
		"strict: the code around fail_fast can publish #3 6",
	},
	"Publish and Send work after a cancellation": {
		"interruption: a cancelled branch gets the result of its started call, and then stops #2",
		"gather: a started call finishes and is undone",
		"stop: nothing is sent after a call that outlasts the cancellation",
		"stop: only a branch that has seen Cancelled publishes",
		"strict: fail_fast waits for a started call, and undoes it",
	},
	"a panic pauses the run, and Run returns its function's plain error": {
		"workflow: a bug runs finally, but performs no undo #2",
		"handlers: an exception is retried, and a Failure is a dead letter",
		"journal: an exception in run retries a step that has no input",
		"undo: retry applies to a run that has paused at a function",
	},
	"a payload is exact text or JSON, and never a form": {
		"scenarios: a handler gets a payload as the device wrote it",
		"scenarios: only in a form is text a number",
	},
	"a subscription gets the retained messages always or never, and has one run": {
		"declarations: the options of a subscription are declared #1",
		"handlers: one handler may have a schedule or overlapping filters for several runs",
	},
	"the API lacks the option: an event's subject, a failure's data or a timer's date": {
		"handlers: a timer replaces the one of its name",
		"handlers: failures keep their code and data",
		"scenarios: effects beyond their limits are refused",
	},
	"the mistake does not compile, or the value does not exist in Go": {
		"abort: an unattended run undoes what it has registered before a bug #2",
		"checksums: values #18",
		"declarations: an invalid trigger is explained",
		"declarations: invalid options of a workflow are explained",
		"handlers: a mistake in the state is found in its own step",
		"nesting: a deep result is never a dead letter for which the workflow waits #2",
		"scenarios: a union keeps its member, and a validator converts once",
		"workflow: a misuse of message or status pauses the run #4-6",
	},
	"an app is compiled into its node: no other version, reload or unknown agent": {
		"calls: a tool that ran without a usable result is not retried",
		"downtime: only a state is repeated after a connection",
		"handlers: a missing unattended agent is a broken deployment",
		"journal: a foreign state or an unknown agent pauses the run #2-3",
	},
	"it needs a Sim: a second node, QoS 0, or the Sim's own errors": {
		"downtime: messages follow an earlier tick and precede the first timer",
		"downtime: the current value follows the queue",
		"handlers: Sim refuses invalid inputs and actions",
		"questions: a parent waits only for a local child #2",
		"stop: the cancellation of a remote child is reported as unconfirmed at once",
	},
}

// wording has Go's form of the texts and patterns whose words belong to an SDK.
var wording = map[string]string{
	" at shop.":         " at shop_test.go:",
	"journal: shop.":    "journal: shop_test.go:",
	"data.cents":        "the field cents",
	"data.ok":           "the field ok",
	"payload.occupancy": "the field occupancy",
	"payload":           "the value must be",
	"chat.post":         "chat_post",

	`^(?!.*resume)`:   `^[^;]*$`, // advice follows a semicolon
	`(Key|Type)Error`: `panic: secret`,

	`must not use ctx`:                                 `script_test.go:\d+ uses the workflow .*inside Run`,
	`change answer=`:                                   `does not have its declared type`,
	`not an MQTT filter`:                               `must each occupy a whole level`,
	`nested more than 900 levels deep`:                 `levels deep`,
	`requests a call, so ctx.done belongs in`:          `requests a call, so Done belongs in`,
	`ctx.done belongs in @on\(result`:                  `Done belongs in the handler of OnResult`,
	`\nr: .*script\.(py|js):\d+`:                       `\nr: .*script_test.go:\d+`,
	`does not match.*script\.\w+:\d+ now does "sleep"`: `does not match.*script_test.go:\d+ now does "sleep"`,

	`script\.\w+:\d+.*no listen filter of the workflow covers a/#`:   `_test.go:\d+: no filter of the workflow covers a/#`,
	`script\.\w+:\d+: no listen filter of the workflow covers a/b/c`: `_test.go:\d+: no filter of the workflow covers a/b/c`,
	`no listen filter of the workflow covers valves/v/state`:         `no filter of the workflow covers valves/v/state`,
	`no listen filter`: `no filter of the workflow`,

	"invalid input: data: expected integer, got string": "invalid input: the value must be of the type int, but is a JSON string",
}

func inGo(expected any) string { return cmp.Or(wording[text(expected)], text(expected)) }
