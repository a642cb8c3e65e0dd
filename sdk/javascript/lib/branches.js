// What a workflow has started in parallel, and what becomes of it at the end.

import { Cancelled, Misled, Uncertain, isFailed } from "./errors.js";

/** @import { Operation } from "./scheduler.js" */

export class Branches {
  /** @type {{ name: string, operation: Operation }[]} What the end of the workflow waits for. */
  #work = [];
  /** @type {{ label: string, operation: Operation }[]} Each sleep and receive, which is useless without await. */
  waits = [];
  /** @type {{ label: string, operation: Operation }[]} What branches were waiting for when the workflow ended. */
  #cutOff = [];
  /** @type {{ gather: Operation, branches: Operation[] }[]} */
  #gathers = [];
  /** @type {Map<string, Operation>} By tool. */
  #latestCalls = new Map();
  #execution;

  /** @param {import("./execution.js").Execution} execution */
  constructor(execution) {
    this.#execution = execution;
  }

  /** @param {PromiseLike<unknown>[]} promises */
  gather(promises) {
    const { scheduler } = this.#execution;
    const branches = promises.map((promise) => scheduler.spawn(promise, true));
    const results = Promise.allSettled(branches.map((branch) => branch.wait())).then(() => {
      const errors = branches.map(({ error }) => error).filter(Boolean);
      if (errors.length === 0) return branches.map(({ value }) => value);

      // A Failure must not hide an unknown outcome, nor be hidden by a call that it has withdrawn.
      const failures = this.#execution.stopped === undefined ? errors.filter((e) => !(e instanceof Cancelled)) : [];
      throw failures.find((error) => error instanceof Uncertain) ?? failures[0] ?? errors[0];
    });

    const gather = scheduler.spawn(results);
    for (const promise of promises) {
      const trace = promise instanceof Promise ? scheduler.flow.trace(promise) : Object(promise).trace;
      gather.trace.since = Math.min(gather.trace.since, trace?.since ?? Infinity);
    }
    this.#gathers.push({ gather, branches });
    return this.track("gather", gather);
  }

  /**
   * Halts a retry loop that has taken its own mistake, such as a missing await, for a failed call.
   * @param {string} tool
   * @param {Operation} call
   */
  refuseBlindRetry(tool, call) {
    const { journal, scheduler } = this.#execution;
    const earlier = this.#latestCalls.get(tool);
    this.#latestCalls.set(tool, call);
    if (!journal.live || !earlier || earlier.observed || scheduler.slipped < earlier.trace.created) return;

    const problem = `${tool} is called again after a misuse of ctx or of the operation from ${earlier.line}`;
    scheduler.halt(new Misled(`${call.line}: ${problem}; is an await missing?`));
  }

  /** Returns each gather that still waits although a branch has failed, with the first such error. */
  failingGathers() {
    return this.#gathers
      .map(({ gather, branches }) => ({ gather, error: branches.find(({ error }) => isFailed(error))?.error }))
      .filter(({ gather, error }) => error && !gather.done);
  }

  /**
   * @param {string} name
   * @param {Operation} operation
   */
  track(name, operation) {
    this.#work.push({ name, operation });
    return operation;
  }

  /** Waits for all calls and branches, and reports the failures that the workflow has never awaited. */
  async drain() {
    await this.#execution.scheduler.idle();
    while (this.#work.length > 0) {
      const work = this.#work.splice(0);
      for (const { operation } of work) if (!operation.done) await operation.settled();
      await this.#execution.scheduler.idle();

      for (const { name, operation } of work) {
        if (!operation.observed && isFailed(operation.error)) this.warnUnawaited(name, operation.error);
      }
    }
  }

  /** Ends the branches that still wait after the function has returned or restarted. */
  cutOff() {
    this.#cutOff = [...this.#execution.open.values()].filter(({ operation }) => operation.waiters > 0);
    this.#execution.stop("the workflow has ended", { children: false });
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
    this.#execution.warn("workflow.unawaited_failure", { operation, error: failure.message });
  }
}
