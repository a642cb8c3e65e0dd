// Stops an agent when its abortSignal is aborted, or its workflow ends. The journal records the stop, so that a replay
// stops at the same place.

import { Failure } from "../base/errors.js";
import { replace } from "../base/guard.js";
import { currentScope, within } from "../base/scope.js";
import { warn } from "../base/warnings.js";
import { ENDED } from "../workflow/branches.js";
import { Withdrawn } from "../workflow/scheduler.js";
import { withFields } from "./requests.js";
import { refusal } from "./tools.js";

/** @import { Fields } from "../base/json.js" */

export const ABORTED = "AbortError";
export const NOT_CALLED = "the agent was stopped before this call started";

const REMEDY = "abort an AbortController in the workflow, after ctx.receive or ctx.sleep";

/** @type {WeakMap<object, Set<Stop>>} Keyed by workflow. A signal that outlives a run must not keep it in memory. */
const stops = new WeakMap();

/** The signals of real timers. Each replay would start such a timer again, so it might never fire. */
const timed = new WeakSet();

for (const name of ["timeout", "any"]) {
  replace(AbortSignal, name, (create, self, args) => {
    const signal = create.apply(self, args);
    if (name === "timeout" || [...args[0]].some((source) => timed.has(source))) timed.add(signal);
    return signal;
  });
}

export class Stop {
  /** @type {Failure | Withdrawn | undefined} Set once the agent has to stop. */
  error;
  /** @type {PromiseLike<unknown> | undefined} If the workflow's end has stopped the agent, it throws what the caller gets. */
  outcome;
  #execution;

  /**
   * @param {import("../workflow/execution.js").Execution} execution
   * @param {AbortSignal} [signal]
   */
  constructor(execution, signal) {
    this.#execution = execution;
    this.signal = signal;
    if (!signal) return;
    if (timed.has(signal)) throw refusal("AbortSignal.timeout", REMEDY);

    stops.getOrInsert(execution.scheduler, new Set()).add(this);
    signal.addEventListener("abort", onAbort); // a signal gets this function only once
  }

  /**
   * Is called before each operation, and at the workflow's end. It also notices a signal that was aborted before the agent
   * began, or by other code.
   */
  poll() {
    const { journal, branches } = this.#execution;
    if (!this.error && journal.adopt("signal aborted", Boolean(this.signal?.aborted))) this.#withdraw();
    if (!this.error && journal.adopt("stop agent", branches.hasEnded)) this.#end();
    return this.error;
  }

  /** Is called when the workflow's code aborts the signal. */
  trigger() {
    if (!this.error && this.#execution.record("abort signal") !== undefined) this.#withdraw();
  }

  /** Makes a later abort have no effect. */
  close() {
    stops.get(this.#execution.scheduler)?.delete(this);
  }

  #withdraw() {
    const failure = new Failure("the agent was stopped", { code: ABORTED, retry: false, cause: this.signal?.reason });
    this.error = withFields(failure, { name: ABORTED });
    this.#execution.withdraw(this, this.error);
  }

  #end() {
    if (this.#execution.stopped === undefined) {
      warn("the end of the workflow has stopped an agent; await the agent if it must finish, or else abort its abortSignal");
    }
    this.error = new Withdrawn(ENDED);
    this.outcome = this.#execution.branches.stopAgent();
    this.#execution.withdraw(this, this.error);
  }
}

/** @param {Event} event */
function onAbort({ target }) {
  const workflow = currentScope()?.workflow;
  if (workflow && !Object(workflow).ended) {
    for (const stop of stops.get(workflow) ?? []) if (stop.signal === target) stop.trigger();
  } else {
    within({}, () => warn(`an abortSignal was aborted outside its workflow, so the agent may continue; ${REMEDY}`));
  }
}

/**
 * Returns the calls of a history that have no result.
 * @param {Fields[]} messages
 * @returns {Fields[]}
 */
export function unansweredCalls(messages) {
  const calls = new Map();
  for (const part of messages.flatMap(({ content }) => content)) {
    if (part.type === "tool-call" && !part.providerExecuted) calls.set(part.toolCallId, part);
    if (part.type === "tool-result") calls.delete(part.toolCallId);
  }
  return [...calls.values()];
}

/**
 * Returns the messages of a stopped agent with a result for each call, because no model accepts them otherwise.
 * @param {Fields[]} messages
 */
export function completed(messages) {
  const output = { type: "execution-denied", reason: NOT_CALLED };
  const content = unansweredCalls(messages).map(({ toolCallId, toolName }) => {
    return { type: "tool-result", toolCallId, toolName, output };
  });
  return content.length > 0 ? [...messages, { role: "tool", content }] : messages;
}
