// Waits for the branches of ctx.gather, and interrupts them once a failure is certain to end the workflow.
//
// A gather throws its error only when all branches have ended, so the workflow cannot fail earlier by itself. A step
// therefore tries out what that error would do; see trial.js. If the workflow would fail, the next entry has the kind DOOMED.
//
// An interruption is a stop that ends when nothing is open any more. The gather then throws its error in a running
// workflow, whose catch and finally blocks can still make calls.

import { Cancelled, Uncertain, isFailed } from "../base/errors.js";
import { Operation } from "./scheduler.js";

/** @typedef {{ operation: Operation, branches: Operation[], entry: import("../base/json.js").Fields }} Gather */

export const DOOMED = "doomed";

/** The value of Execution.stopped during an interruption. */
export const INTERRUPTED = "a parallel branch has failed";

const MESSAGE = /^(publish|send) /;
const ACTION = /^(call|ask|publish|send) /;

export class Gathers {
  /** @type {Error | undefined} It has cut a branch short, so the workflow cannot succeed. */
  interruptedBy;
  /** @type {Gather[]} */
  #all = [];
  /** @type {Gather[]} */
  #doomed = [];
  /** @type {Operation | undefined} */
  #interruption;
  #execution;

  /** @param {import("./execution.js").Execution} execution */
  constructor(execution) {
    this.#execution = execution;
  }

  /** The failure that the workflow is waiting to throw. */
  get doom() {
    return failureOf(this.#doomed.find(({ operation }) => !operation.done));
  }

  /** @param {PromiseLike<unknown>[]} promises */
  add(promises) {
    const { scheduler, journal } = this.#execution;
    const branches = promises.map((promise) => scheduler.spawn(promise, true));
    const results = Promise.allSettled(branches.map((branch) => branch.wait())).then(() => {
      const held = this.#doomed.some((gather) => gather.branches === branches) && this.#interruption;
      return held ? held.settled().then(() => this.#results(branches)) : this.#results(branches);
    });

    const operation = scheduler.spawn(results);
    for (const promise of promises) {
      const trace = promise instanceof Promise ? scheduler.flow.trace(promise) : Object(promise).trace;
      operation.trace.since = Math.min(operation.trace.since, trace?.since ?? Infinity);
    }
    this.#all.push({ operation, branches, entry: journal.entry });
    return this.#execution.branches.track("gather", operation);
  }

  /** @param {Operation[]} branches */
  #results(branches) {
    const errors = branches.map(({ error }) => error).filter(Boolean);
    if (errors.length === 0) return branches.map(({ value }) => value);

    // A Failure must not hide an unknown outcome, nor be hidden by a call that it has withdrawn.
    const failures = this.#execution.stopped === undefined ? errors.filter((e) => !(e instanceof Cancelled)) : [];
    throw failures.find((error) => error instanceof Uncertain) ?? failures[0] ?? errors[0];
  }

  /** Returns each gather that still waits although a branch has failed. */
  failing() {
    this.#all = this.#all.filter(({ operation }) => !operation.done);
    return this.#all.filter(failureOf);
  }

  markDoomed() {
    this.#doomed = this.failing();
  }

  /** Returns the reply's field withdraw for the step that dooms the workflow. Only unapproved covers its own calls. */
  withdrawal() {
    const execution = this.#execution;
    const hasNewCall = [...execution.open].some(([id, { kind }]) => kind === "call" && execution.isNew(id));
    return !hasNewCall && (this.#hasUndo() || this.#isUntouched()) ? "unstarted" : "unapproved";
  }

  /** Stops the branches of a doomed workflow, unless their later lines may be its only way to clean up. */
  interrupt() {
    const execution = this.#execution;
    if (execution.stopped !== undefined || !this.doom) return;

    const acting = [...execution.open.values()].some(({ kind, child }) => ["call", "ask"].includes(kind) && !child);
    if (!execution.journal.adopt("interrupt", this.#hasUndo() || (!acting && this.#isUntouched()))) return;
    execution.warn("workflow.interrupted", { operations: execution.open.size });
    this.#interruption = new Operation(execution.scheduler);
    execution.stop(INTERRUPTED);
  }

  /** Begins or ends an interruption. It is called when all code waits. */
  async advance() {
    const execution = this.#execution;
    const { scheduler } = execution;
    this.interrupt();
    if (!this.#interruption) return;

    await scheduler.run();
    if (execution.open.size > 0) return;

    if (execution.stopped === INTERRUPTED) {
      if (scheduler.earlierCancellation) this.interruptedBy = this.doom;
      execution.resume();
    }
    this.#interruption.resolve(undefined);
    this.#interruption = undefined;
    await scheduler.run();
  }

  /** Reports whether the workflow relies on its undo list. An unattended one has nothing else. */
  #hasUndo() {
    return this.#execution.undo.length > 0 || this.#execution.unattended;
  }

  /** Reports whether nothing has acted before the gather, and the other branches are still at their first wait. */
  #isUntouched() {
    const { open, journal } = this.#execution;
    const { entry: start } = /** @type {Gather} */ (this.#all.find(({ operation }) => !operation.done));
    const earlier = journal.entries.slice(0, journal.entries.indexOf(start));
    return (
      [...open.keys()].every((id) => id.startsWith(start.tag)) &&
      !start.ops?.some((/** @type {string} */ op) => MESSAGE.test(op)) &&
      !earlier.flatMap(({ ops = [] }) => ops).some((op) => ACTION.test(op))
    );
  }
}

/**
 * Returns the error of the first branch that has failed.
 * @param {Gather} [gather]
 */
export function failureOf(gather) {
  const error = gather?.branches.find(({ error }) => error !== undefined && isFailed(error))?.error;
  return isFailed(error) ? error : undefined;
}
