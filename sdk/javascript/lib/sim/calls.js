// The calls of a Sim: approvals, attempts, retries and withdrawals.

import { attempt } from "../agents/tool.js";
import { Failure, log } from "../base/errors.js";
import * as json from "../base/json.js";
import * as time from "../base/time.js";
import { KEY, describe } from "../values/failure.js";
import { RESULT_ADVICE } from "./refusals.js";
import { MAX_ATTEMPTS } from "./run.js";

/** @import { Outcome, Tool } from "../agents/tool.js" */
/** @import { Run, SimCall } from "./run.js" */

const RETRY_PERIOD = "1h"; // of an idempotent call
const MIN_BACKOFF_MS = 500;
const MAX_BACKOFF_MS = 60_000;

export class Calls {
  #node;

  /** @param {import("./node.js").SimNode} node */
  constructor(node) {
    this.#node = node;
  }

  /**
   * Commits what a reply says about calls.
   * @param {Run} run
   * @param {json.Fields} reply
   */
  apply(run, { cancel_calls = [], cancel_unapproved = [], cancel_unstarted = [], withdraw, calls = [] }) {
    this.cancel(run.calls.filter((call) => cancel_calls.includes(call.fields.id)));

    const named = run.calls.filter((call) => withdraw === "unstarted" || cancel_unstarted.includes(call.fields.id));
    this.cancel(named.filter((call) => !this.#hasStarted(call)));

    for (const [i, fields] of calls.entries()) this.#add(run, { id: `${run.step}.${i}`, ...fields });

    const unapproved = run.calls.filter((call) => call.status === "awaiting_approval");
    this.cancel(unapproved.filter((call) => withdraw === "unapproved" || cancel_unapproved.includes(call.fields.id)));
  }

  /** @param {SimCall[]} calls */
  cancel(calls) {
    for (const call of [...calls]) this.#stop(call, "cancelled");
  }

  /** @param {string} status */
  withStatus(status) {
    const calls = [...this.#node.runs.values()].flatMap((run) => run.calls.filter((call) => call.status === status));
    return calls.sort((a, b) => a.key.localeCompare(b.key));
  }

  /**
   * @param {string} tool
   * @param {string} status
   */
  oldest(tool, status) {
    const call = this.withStatus(status).find(({ fields }) => fields.tool === tool);
    if (call === undefined) throw new Error(`no call of ${tool} has the status ${status}`);
    return call;
  }

  /** @param {SimCall} call */
  release(call) {
    [call.status, call.attempts] = ["pending", 0];
    this.#node.wake(call.run);
  }

  /** Ends the uncertain calls of the agents that have become unattended. */
  reportUncertain() {
    for (const call of this.withStatus("uncertain")) {
      if (this.#node.isUnattended(call.run)) this.finish(call, "uncertain", { error: "the outcome is unknown" });
    }
  }

  /**
   * Performs the oldest call of a run that may start, and reports whether there was one.
   * @param {Run} run
   */
  async performNext(run) {
    const call = run.calls.find(isReady);
    if (call === undefined) return false;

    while (call.status === "pending") this.#conclude(call, await this.#attempt(call));
    return true;
  }

  /**
   * @param {SimCall} call
   * @param {string} status
   * @param {{ result?: unknown, error?: string, failure?: json.Fields }} outcome
   */
  finish(call, status, { result = null, error = "", failure = {} }) {
    const { run } = call;
    call.status = "done";
    run.calls.splice(run.calls.indexOf(call), 1);
    if (run.ended) return; // by force; a node keeps the result for a rewind

    /** @type {json.Fields} */
    const data = { id: call.fields.id, tool: call.fields.tool, status, result, error };
    if (Object.keys(failure).length > 0) data.structured = { [KEY]: failure };
    const fields = { type: "postrider.call.result", data, source: "call" };
    this.#node.arrive({ agent: `${run.agent}@${run.node}`, run: run.name, fields, sender: run });
  }

  /** @param {SimCall} call */
  #toolOf(call) {
    return this.#node.program.tools.byName.get(call.fields.tool);
  }

  /**
   * @param {Run} run
   * @param {json.Fields} fields
   */
  #add(run, fields) {
    const key = `key-${String(++this.#node.ids).padStart(8, "0")}`;
    const call = { run, fields, key, status: "pending", attempts: 0 };
    const tool = this.#toolOf(call);
    if (tool?.options.approve && !isConfirmed(call, tool)) call.status = "awaiting_approval";
    run.calls.push(call);

    if (fields.expires_in === time.expiry("0s")) this.#stop(call, "expired");
    else if (fields.expires_in) this.#expireIn(call, fields.expires_in);
  }

  /**
   * @param {SimCall} call
   * @param {string} duration
   */
  #expireIn(call, duration) {
    this.#node.at(this.#node.after(duration), () => this.#stop(call, "expired"));
  }

  /**
   * Prevents further attempts. Only a call that has certainly had no effect ends with the status.
   * @param {SimCall} call
   * @param {string} status
   */
  #stop(call, status) {
    if (call.status === "uncertain" || call.status === "done") return;
    if (call.unknown) this.#giveUp(call);
    else this.finish(call, status, { error: `the call was ${status}` });
  }

  /**
   * Reports whether a node would have started a call by now. It overlaps calls that Sim performs one by one.
   * @param {SimCall} call
   */
  #hasStarted(call) {
    if (call.unknown) return true;
    if (!isReady(call)) return false;

    const tool = this.#toolOf(call);
    const limit = tool?.options.concurrency;
    if (limit === undefined) return true;

    const earlier = this.withStatus("pending").filter(({ key, run }) => key < call.key && run.node === call.run.node);
    const busy = earlier.filter(isReady).map((other) => this.#toolOf(other));
    return busy.filter((other) => other === tool || (limit === 1 && other?.options.concurrency === 1)).length < limit;
  }

  /**
   * @param {SimCall} call
   * @returns {Promise<Outcome>}
   */
  async #attempt(call) {
    const { tool: name, args } = call.fields;
    const [tool, fake] = [this.#toolOf(call), this.#node.fakes.get(name)];
    if (tool === undefined && fake === undefined) return { status: "error", text: `this node has no tool ${name}` };

    this.#node.sim.calls.push(name);
    call.attempts++;
    const identity = { key: call.key, tenant: "default", agent: call.run.agent, run: call.run.name };
    const own = tool?.owner?.agents.has(call.run.agent) || !this.#node.program.agents.has(call.run.agent);
    const outcome = await (tool?.perform(args, identity, fake, own) ?? attempt(identity, () => fake?.(args)));
    if (Object(outcome.error).name === "AssertionError") throw outcome.error; // a failed check in a fake
    if (outcome.status === "ok" && Buffer.byteLength(outcome.text) > this.#node.maxResult) {
      const text = `the tool ran, but its result exceeds the limit of ${this.#node.maxResult} bytes ${RESULT_ADVICE}`;
      return { status: "uncertain", text };
    }
    return outcome;
  }

  /**
   * Ends a call after an attempt, or plans the next one. Only a final error settles an earlier unknown attempt.
   * @param {SimCall} call
   * @param {Outcome} outcome
   */
  #conclude(call, { status, text, error }) {
    if (status === "ok") return this.finish(call, "ok", { result: json.parse(text) });

    const failure = error instanceof Failure ? describe(error) : undefined;
    if (status === "error" && (!call.unknown || failure?.retry === false)) {
      return this.finish(call, "error", { error: text, failure });
    }

    if (status === "uncertain") call.unknown = text;
    if (!this.#toolOf(call)?.options.idempotent) {
      this.#giveUp(call);
    } else if (!this.#node.isUnattended(call.run)) {
      if (call.attempts === 1) this.#expireIn(call, RETRY_PERIOD);
      // The first retries take no time, so that a test need not advance it.
      if (call.attempts === MAX_ATTEMPTS) this.#backOff(call, MIN_BACKOFF_MS * (2 ** (MAX_ATTEMPTS - 1) - 1));
      else if (call.attempts > MAX_ATTEMPTS) this.#backOff(call);
    } else if (this.#node.isWorkflow(call.run)) {
      if (call.attempts === 1 && !call.fields.expires_in) this.#expireIn(call, RETRY_PERIOD);
      this.#backOff(call);
    } else if (call.attempts >= MAX_ATTEMPTS) {
      this.#giveUp(call);
    }
  }

  /**
   * @param {SimCall} call
   * @param {number} skipped The milliseconds that the earlier retries have not waited.
   */
  #backOff(call, skipped = 0) {
    const delay = skipped + Math.min(MIN_BACKOFF_MS * 2 ** (call.attempts - 1), MAX_BACKOFF_MS);
    call.status = "backoff";
    this.#node.at(this.#node.now + delay, () => {
      if (call.status !== "backoff") return;
      call.status = "pending";
      this.#node.wake(call.run);
    });
  }

  /** @param {SimCall} call */
  #giveUp(call) {
    log(`the call of ${call.fields.tool} is uncertain: ${call.unknown}`);
    if (this.#node.isUnattended(call.run)) this.finish(call, "uncertain", { error: call.unknown?.split("\n", 1)[0] });
    else call.status = "uncertain";
  }
}

/**
 * Reports whether a user's approval replaces the operator's. A tool trusts only the agents of its own app.
 * @param {SimCall} call
 * @param {Tool} tool
 */
function isConfirmed({ fields, run }, { options, owner }) {
  return Boolean(fields.confirmed && options.userApproval && owner?.agents.has(run.agent));
}

/**
 * Reports whether a call waits for no decision, no retry delay and no earlier call of its run.
 * @param {SimCall} call
 */
function isReady(call) {
  if (call.status !== "pending") return false;
  return Boolean(call.fields.parallel) || call === call.run.calls.find((other) => !other.fields.parallel);
}
