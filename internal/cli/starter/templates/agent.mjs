// A Postrider agent that counts the inputs of each run.
// It reads one JSON request per line from stdin, and writes one JSON reply per line to stdout.

/**
 * @typedef {{count: number}} State
 * @typedef {{id: string, run: string, state: State | null, input: {type: string, data: unknown} | null}} Request
 * @typedef {{id: string, state: State, events: {type: string, data: unknown}[]}} Reply
 */

/**
 * Computes one step. Keep everything in the state, because one process serves many runs.
 * @param {Request} request
 * @returns {Promise<Reply>}
 */
async function step(request) {
  const state = request.state ?? { count: 0 }; // null in the first step of a run
  state.count += 1;

  // The sender's JSON is in request.input.data. The input is null after a reply with "next": "continue".
  // Stderr goes to the node's log.
  console.error(`run ${request.run} got an input of type ${request.input?.type}`);

  // Postrider commits the state and the events together, and then publishes the events.
  // A reply may also have "commands" for timers and other agents, and "messages" for devices.
  // If the agent drives a device, host it with --unattended, so that no failure stops it.
  return {
    id: request.id,
    state,
    events: [{ type: "counted", data: { count: state.count } }],
  };
}

// A request may arrive in several chunks. Only "\n" ends it; U+2028 may occur inside a string.
let partial = "";
for await (const chunk of process.stdin.setEncoding("utf8")) {
  const lines = chunk.split("\n");
  lines[0] = partial + lines[0];
  partial = lines.pop();
  for (const line of lines) {
    console.log(JSON.stringify(await step(JSON.parse(line))));
  }
}
