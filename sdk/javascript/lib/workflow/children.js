// Cancels the child workflows of a workflow that stops, or of a cancelled branch.

import { ASK_PREFIX, CANCEL_ASK } from "../agents/effects.js";
import { Cancelled, Uncertain } from "../base/errors.js";
import * as time from "../base/time.js";
import { restore } from "../values/failure.js";
import { TIMER } from "./entries.js";

/** @import { Execution, Open } from "./execution.js" */

/** The ID of the one timer for all cancelled children, because a step's commands are limited. */
export const CHILDREN = "children";

/** How long an unattended workflow waits for them. */
const DEADLINE = "5m";

const MAX_TIMED_OUT = 100;

export class Children {
  /** @type {[string, Open][]} The asks whose children may still be running. */
  timedOut = [];
  #execution;

  /** @param {Execution} execution */
  constructor(execution) {
    this.#execution = execution;
  }

  /** The asks whose children have not yet confirmed their cancellation. */
  get cancelling() {
    return [...this.#execution.open].filter(([, ask]) => ask.cancelling).map(([id]) => id);
  }

  /**
   * @param {string} id
   * @param {Open} ask
   */
  noteTimeout(id, ask) {
    if (ask.child && this.timedOut.push([id, ask]) > MAX_TIMED_OUT) this.timedOut.shift();
  }

  /**
   * Reports whether it has cancelled the child of an ask. The ask then stays open.
   * @param {string} id
   * @param {Open} ask
   */
  cancel(id, ask) {
    const { child, timer } = ask;
    const execution = this.#execution;
    const { journal, reply } = execution;
    if (!child || !journal.adopt(`cancel ${id}`, !execution.isNew(id))) return false;

    if (timer) reply.cancel(id);
    reply.cancel(ASK_PREFIX + id);
    const text = execution.stopped ? `its parent has stopped (${execution.stopped})` : "its parent no longer waits for it";
    const reason = [...text].slice(0, 200).join("");
    reply.add("commands", { ...child, type: CANCEL_ASK, id: `cancel:${id}`, data: { id: ASK_PREFIX + id, reason } });
    if (execution.unattended && this.cancelling.length === 0) {
      reply.add("commands", { type: TIMER, id: CHILDREN, data: CHILDREN, ...time.due(DEADLINE) });
    }

    [ask.cancelling, ask.timer] = [true, false];
    execution.branches.track(ask.label, ask.operation);
    return true;
  }

  /**
   * Stops waiting for a cancelled child.
   * @param {string} id
   * @param {boolean} confirmed
   * @param {import("../base/json.js").Fields} [failure] That of the child's answer.
   */
  end(id, confirmed, failure) {
    const execution = this.#execution;
    const ask = execution.get(id);
    const { child, label, withdrawal } = ask;
    if (!confirmed) execution.warn("workflow.cancel_unconfirmed", child ?? {});

    const operation = execution.close(id);
    if (execution.stopOf(ask) !== undefined) operation.reject(new Cancelled(execution.stopped));
    else if (confirmed && !(restore("", failure) instanceof Uncertain)) operation.reject(withdrawal);
    else operation.reject(new Uncertain(`the outcome of ${label} is unknown`));
  }
}
