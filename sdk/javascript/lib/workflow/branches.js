// What a workflow has started in parallel, and what becomes of it at the end.

import { Cancelled, MAX_TEXT, Misled, failureText, isFailed } from "../base/errors.js";
import { Operation, Withdrawn } from "./scheduler.js";

export const ENDED = "the workflow has ended";

export class Branches {
  /** @type {{ name: string, operation: Operation }[]} What the end of the workflow waits for. */
  #work = [];
  /** @type {{ label: string, operation: Operation }[]} Each sleep and receive, which is useless without await. */
  waits = [];
  /** @type {{ label: string, operation: Operation }[]} What branches were waiting for when the workflow ended. */
  #cutOff = [];
  /** @type {Map<string, [Operation, checksum: string]>} Keyed by tool. */
  #latestCalls = new Map();
  /** How many items of the work the end has reached. */
  #drained = 0;
  #hasLeftLoser = false;
  /** The workflow's function has ended. */
  hasEnded = false;
  /** @type {Operation[]} The outcomes of the agents that this end has stopped. */
  #stoppedAgents = [];
  #awaitsGather = false;
  #execution;

  /** @param {import("./execution.js").Execution} execution */
  constructor(execution) {
    this.#execution = execution;
  }

  /**
   * Halts a retry loop that has taken its own mistake, such as a missing await, for a failed call.
   * @param {string} tool
   * @param {string} checksum
   * @param {Operation} call
   */
  refuseBlindRetry(tool, checksum, call) {
    const { journal, scheduler } = this.#execution;
    const [earlier, earlierChecksum] = this.#latestCalls.get(tool) ?? [];
    this.#latestCalls.set(tool, [call, checksum]);
    if (!journal.live || !earlier || earlier.error || scheduler.slipped < earlier.trace.created) return;
    if (earlier.observed && checksum !== earlierChecksum) return;

    const problem = `${tool} is called again after a misuse of ctx or of the operation from ${earlier.line}`;
    scheduler.halt(new Misled(`${call.line}: ${problem}; is an await missing?`));
  }

  /**
   * @param {string} name
   * @param {Operation} operation
   */
  track(name, operation) {
    this.#work.push({ name, operation });
    return operation;
  }

  /** Returns the errors of the operations that nothing has awaited yet. */
  unawaitedErrors() {
    return this.#work.filter(({ operation }) => !operation.observed).map(({ operation }) => operation.error);
  }

  /** Waits for all calls and branches, and reports the failures that the workflow has never awaited. */
  async drain() {
    this.#endAgents();
    await this.#execution.scheduler.idle();
    while (this.#work.length > 0) {
      const work = this.#work.splice(0);
      for (const { name, operation } of work) {
        this.#drained++;
        if (operation.done || this.#leaves(name, operation)) continue;

        this.#awaitsGather = name === "gather";
        await operation.settled();
        this.#awaitsGather = false;
      }
      await this.#execution.scheduler.idle();

      for (const { name, operation } of work) {
        if (!operation.observed && isFailed(operation.error)) this.warnUnawaited(name, operation.error);
      }
    }
  }

  /** Lets each adapter withdraw its operations. Once the workflow has stopped, their callers get Cancelled. */
  #endAgents() {
    const { open, stopped } = this.#execution;
    this.hasEnded = true;
    for (const { stop } of open.values()) stop?.poll();
    if (stopped !== undefined) for (const outcome of this.#stoppedAgents.splice(0)) outcome.reject(new Cancelled(stopped));
  }

  /**
   * Returns the outcome of an agent that the end has stopped. It is held back until new calls are refused, or a catch block
   * would take it for a failure, and act. Only a gather that the end already waits for cannot be kept waiting.
   */
  stopAgent() {
    const { scheduler, stopped } = this.#execution;
    const outcome = new Operation(scheduler);
    if (stopped !== undefined) outcome.reject(new Cancelled(stopped));
    else if (this.#awaitsGather) outcome.reject(new Withdrawn(ENDED));
    else this.#stoppedAgents.push(outcome);
    return outcome;
  }

  /**
   * Reports whether the end does not wait for a function that has lost a race, or for a gather that may wait for such a
   * function or a stopped agent. Before the end, the code could still await the loser.
   * @param {string} name
   * @param {Operation} operation
   */
  #leaves(name, operation) {
    const { journal, open, races, stopped } = this.#execution;
    const hasFunction = () =>
      name.startsWith("run") ||
      [...open.values()].some((part) => part.kind === "run" && operation.trace.extent?.has(part.operation.trace));

    const mayAwaitAgent = name === "gather" && this.#stoppedAgents.length > 0;
    const wanted = mayAwaitAgent || (stopped === undefined && races.hasLost(operation) && hasFunction());
    const leaves = journal.adopt(`leave ${this.#drained}`, wanted);
    this.#hasLeftLoser ||= leaves;
    return leaves;
  }

  /** Ends the branches that still wait after the function has returned or restarted. */
  cutOff() {
    const { open, races } = this.#execution;
    const awaited = [...open.values()].filter(({ operation }) => operation.waiters > 0);
    this.#cutOff = awaited.filter(({ operation }) => !(this.#hasLeftLoser && races.hasLost(operation)));
    this.#execution.stop(ENDED, { children: false });
  }

  /** Reports forgotten awaits. Before the end, they cannot be told from an operation that is awaited later. */
  warnForgotten() {
    const unawaited = this.waits.filter(({ operation }) => !operation.observed);
    const kinds = { "workflow.unawaited": unawaited, "workflow.unfinished_branch": this.#cutOff };
    for (const [type, waits] of Object.entries(kinds)) {
      const all = waits.map(({ label, operation }) => ({ operation: label, line: operation.line }));
      for (const data of new Map(all.map((data) => [data.line, data])).values()) this.#execution.warn(type, data);
    }
  }

  /**
   * @param {string} operation
   * @param {Error} failure
   */
  warnUnawaited(operation, failure) {
    this.#execution.warn("workflow.unawaited_failure", { operation, error: failureText(failure).slice(0, MAX_TEXT) });
  }
}
