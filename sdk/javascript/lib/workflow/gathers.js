// Waits for the branches of ctx.gather, and decides what the failure of one means for the others.
//
// They continue, but their calls that await approval are withdrawn. With failFast, the workflow stops instead.

import { Cancelled, Uncertain, isFailed } from "../base/errors.js";
import { Extent } from "./runtime/extent.js";

/** @import { Operation } from "./scheduler.js" */

/**
 * @typedef {object} Gather
 * @property {Operation} operation
 * @property {Operation[]} branches
 * @property {import("../base/json.js").Fields} entry The one that has started it.
 * @property {boolean} failFast
 */

// The kind of an entry and a value of Execution.stopped, which only guesses/gathers.js writes.
export const DOOMED = "doomed";
export const INTERRUPTED = "a parallel branch has failed";

const FAILED_FAST = "a branch has ended the workflow";

export class Gathers {
  strict = true;
  /** @type {Error | undefined} It has cut a branch short, so the workflow cannot succeed. */
  interruptedBy;
  /** @type {Gather[]} */
  all = [];
  #mayFailFast = false;

  /** @param {import("./execution.js").Execution} execution */
  constructor(execution) {
    this.execution = execution;
  }

  /**
   * @param {PromiseLike<unknown>[]} promises
   * @param {boolean} failFast
   */
  add(promises, failFast) {
    const { scheduler, journal } = this.execution;
    const branches = promises.map((promise) => scheduler.spawn(promise, true));
    const ends = Promise.allSettled(branches.map((branch) => branch.wait()));
    const operation = scheduler.spawn(ends.then(() => this.results(branches, failFast)));

    const traces = promises.map((p) => (p instanceof Promise ? scheduler.flow.trace(p) : Object(p).trace));
    for (const trace of traces) operation.trace.since = Math.min(operation.trace.since, trace?.since ?? Infinity);
    if (this.strict) operation.trace.extent = new Extent(scheduler.flow, traces.filter(Boolean));

    this.#mayFailFast ||= failFast;
    this.all.push({ operation, branches, entry: journal.entry, failFast });
    return this.execution.branches.track("gather", operation);
  }

  /**
   * @param {Operation[]} branches They have ended.
   * @param {boolean} failFast
   * @returns {unknown}
   */
  results(branches, failFast) {
    const { execution } = this;
    const { scheduler } = execution;
    const errors = branches.map(({ error }) => error).filter(Boolean);
    if (errors.length === 0) return branches.map(({ value }) => value);
    if (failFast) this.#failFast(branches);

    // A Failure must not hide an unknown outcome, nor be hidden by a call that it has withdrawn.
    const failures = errors.filter((error) => !(error instanceof Cancelled));
    const uncertain = failures.find((error) => error instanceof Uncertain);
    if (failures.length > 0 && scheduler.fatal) {
      scheduler.cancelled = []; // the code around the gather has caught no Cancelled
      scheduler.fatal = uncertain ?? scheduler.fatal;
      throw scheduler.fatal;
    }
    throw execution.stopped === undefined ? (uncertain ?? failures[0] ?? errors[0]) : errors[0];
  }

  /** Returns each gather that still waits although a branch has failed. */
  failing() {
    this.all = this.all.filter(({ operation }) => !operation.done);
    return this.execution.scheduler.failures.size > 0 ? this.all.filter(failureOf) : [];
  }

  /** Whether advance may have work. */
  get isDue() {
    return this.#mayFailFast && !this.execution.isEnding;
  }

  /** Is called when all code waits. */
  async advance() {
    const gather = this.failing().find(({ failFast }) => failFast);
    if (!gather) return;

    this.#failFast(gather.branches);
    await this.execution.scheduler.run();
  }

  /** @param {Operation[]} branches */
  #failFast(branches) {
    const { execution } = this;
    const failure = failureOf({ branches });
    if (execution.isEnding || !failure) return;

    execution.scheduler.fatal = failure;
    execution.record("interrupt");
    execution.warn("workflow.interrupted", { operations: execution.open.size });
    execution.fail(FAILED_FAST);

    // A call that nothing awaits, such as a last notification, is still made.
    for (const [id, { kind, label, operation }] of execution.open) {
      if (kind !== "call" || !execution.isNew(id) || !operation.observed) continue;
      execution.reportNotCalled(label);
      execution.record(`withdraw ${id}`);
      execution.close(id).reject(new Cancelled(execution.stopped));
    }
    const { fields } = execution.reply;
    fields.calls &&= fields.calls.filter((/** @type {{ id: string }} */ call) => execution.open.has(call.id));
  }

  /** Ends each step. It names all calls of the failing gathers, because only the node knows which need approval. */
  withdrawUnapproved() {
    const { open, stopped, reply, features, canWithdraw } = this.execution;
    const failing = this.failing();
    if (stopped !== undefined || failing.length === 0) return;

    // A branch may wait for a gather that other code has started earlier.
    const isPart = (/** @type {Operation} */ part) => failing.some((g) => g.operation.trace.extent?.has(part.trace));
    const earlier = this.all.slice(0, this.all.indexOf(failing[failing.length - 1]));
    for (const gather of earlier.reverse()) if (isPart(gather.operation)) failing.push(gather);

    const calls = [...open].filter(([, { kind, whole }]) => kind === "call" && whole && isPart(whole()));
    if (calls.length === 0) return;

    if (features.includes("cancel_unapproved")) reply.fields.cancel_unapproved = calls.map(([id]) => id);
    else if (canWithdraw) reply.fields.withdraw ??= "unapproved";
  }

  // Only an app that is not strict has a use for these.

  /** @returns {Error | undefined} The failure that the workflow is waiting to throw. */
  get doom() {
    return undefined;
  }

  /** @type {((step: import("./step.js").Step) => Promise<void>) | undefined} */
  afterInput;

  afterUndo() {}

  markDoomed() {}
}

/**
 * Returns the error of the first branch that has failed.
 * @param {Pick<Gather, "branches">} [gather]
 */
export function failureOf(gather) {
  const error = gather?.branches.find(({ error }) => error !== undefined && isFailed(error))?.error;
  return isFailed(error) ? error : undefined;
}
