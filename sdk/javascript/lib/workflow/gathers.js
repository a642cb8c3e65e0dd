// Waits for the branches of ctx.gather, and decides what the failure of one means for the others.
//
// By default they are cancelled; see interruption.js. With failFast: false they continue, and with true the workflow
// stops. In each case, their calls that await approval are withdrawn.
//
// A child workflow of the app is a part of its branch, so its parent tells it to withdraw its calls too. That command is
// a reply.cancel to the parent's own question: a node drops it if the child has ended.

import { ASK_PREFIX, CANCEL_ANSWER } from "../agents/effects.js";
import { Cancelled, Uncertain, isFailed } from "../base/errors.js";
import { isCleanup, running } from "./cleanup.js";
import { Interruptions } from "./interruption.js";
import { Extent } from "./runtime/extent.js";
import { Operation } from "./scheduler.js";

/** @import { Fields } from "../base/json.js" */
/** @import { Trace } from "./runtime/causes.js" */

/**
 * @typedef {object} Gather
 * @property {Operation} operation
 * @property {PromiseLike<unknown>[]} promises As the code has passed them.
 * @property {(Trace | undefined)[]} traces Those of the promises.
 * @property {Operation[]} branches Their outcomes.
 * @property {Gather[]} inner The gathers that are branches, so that no code in between can catch their failure.
 * @property {boolean} [failFast]
 * @property {import("./cleanup.js").Block} [block] The cleanup block that has started it.
 */

// The kind of an entry and a value of Execution.stopped, which only the journals of 0.4.0 to 0.6.0 have.
export const WILL_FAIL = "doomed";
export const INTERRUPTED = "a parallel branch has failed";

/** The kind of the entry for a parent's command. */
export const WITHDRAW = "withdraw";

const FAILED_FAST = "a branch has ended the workflow";

export class Gathers {
  /** @type {Error | undefined} It has cut a branch short, so the workflow cannot succeed. */
  interruptedBy;
  /** @type {Gather[]} */
  all = [];
  /** The workflow is a child in a gather that has failed. */
  noApprovals = false;
  /** @type {Set<string>} The asks whose children know of such a failure. */
  #notified = new Set();
  /** @type {Set<string> | undefined} See noteFailure. */
  #spared;
  #mayFailFast = false;
  /** @type {Gather[]} Those that were failing at the entry WILL_FAIL. */
  #unhandled = [];
  /** @type {Operation | undefined} */
  #interruption;

  /** @param {import("./execution.js").Execution} execution */
  constructor(execution) {
    this.execution = execution;
    this.interruptions = new Interruptions(execution);
  }

  /** @param {Fields} entry */
  begin({ no_approvals, notified, js }) {
    this.interruptions.begin();
    if (js?.gathers) this.#spared = new Set(js.gathers.spared);
    if (this.execution.journal.live) this.#noteFailure(() => this.#failingActions().map(([id]) => id));
    if (no_approvals) this.noApprovals = true;
    if (notified) for (const id of notified) this.#notified.add(id);
  }

  /**
   * @param {PromiseLike<unknown>[]} promises
   * @param {boolean} [failFast]
   */
  add(promises, failFast) {
    const { scheduler } = this.execution;
    const branches = promises.map((promise) => scheduler.spawn(promise, true));
    const ends = Promise.allSettled(branches.map((branch) => branch.wait()));
    const operation = scheduler.spawn(ends.then(() => this.#afterInterruption(gather)));

    const traces = promises.map((p) => (p instanceof Promise ? scheduler.flow.trace(p) : Object(p).trace));
    for (const trace of traces) operation.trace.since = Math.min(operation.trace.since, trace?.since ?? Infinity);
    operation.trace.extent = new Extent(scheduler.flow, traces.filter(Boolean));

    this.#mayFailFast ||= failFast === true;
    const inner = traces.flatMap((trace) => (trace?.extent ? this.all.filter((g) => g.operation.trace === trace) : []));
    /** @type {Gather} */
    const gather = { operation, promises, traces, branches, inner, failFast, block: this.execution.cleanup.block };
    this.all.push(gather);
    return this.execution.branches.track("gather", operation);
  }

  /**
   * @param {Gather} gather Its branches have ended.
   * @returns {unknown}
   */
  results({ operation, promises, branches, traces, failFast, block }) {
    const { execution } = this;
    const { scheduler } = execution;
    const values = branches.map(({ value }) => value);
    if (!branches.some(({ error }) => error)) {
      execution.takes.passOn(operation, promises, values);
      return values;
    }

    for (const [i, promise] of promises.entries()) execution.takes.giveBack(promise, values[i]);
    if (failFast) this.#failFast(branches);

    // A Failure must not hide an unknown outcome, nor be hidden by a branch that it has cancelled.
    const { own = [], cancelled = [] } = Object.groupBy(branches, (_, i) => {
      return this.interruptions.hasEnded(traces[i]) ? "cancelled" : "own";
    });
    const errors = [...own, ...cancelled].map(({ error }) => error).filter(Boolean);
    const failures = errors.filter((error) => !(error instanceof Cancelled));
    const uncertain = failures.find((error) => error instanceof Uncertain);
    if (running(block)) throw uncertain ?? failures[0] ?? errors[0];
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
    const mayStop = this.#mayFailFast && !this.execution.isEnding;
    return mayStop || this.interruptions.isDue || this.predictedFailure !== undefined;
  }

  /** Is called when all code waits. */
  async advance() {
    do {
      const gather = this.failing().find(({ failFast }) => failFast);
      if (gather) {
        this.#failFast(gather.branches);
        await this.execution.scheduler.run();
      }
    } while (await this.interruptions.advance(this.all));
    if (this.#unhandled.length > 0) await this.#followInterruption();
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
    for (const [id, waiting] of execution.open) {
      const { kind, label, operation } = waiting;
      if (kind !== "call" || !execution.isNew(id) || !operation.observed || isCleanup(waiting)) continue;
      execution.reportNotCalled(label);
      execution.record(`withdraw ${id}`);
      execution.close(id).reject(new Cancelled(execution.stopped));
    }
    execution.dropClosedCalls();
  }

  /**
   * Names all calls of the failing gathers, because only the node knows which need approval.
   * @param {import("./step.js").Step} step
   */
  afterInput({ agent }) {
    const { stopped, journal, reply } = this.execution;
    if (stopped !== undefined) return;

    this.#noteFailure(() => []);
    const actions = this.noApprovals ? this.#actions() : this.#failingActions().filter(([id]) => !this.#spared?.has(id));
    const calls = actions.filter(([, { kind }]) => kind === "call").map(([id]) => id);
    if (calls.length > 0) reply.fields.cancel_unapproved = calls;

    for (const [id, { child }] of actions) {
      if (!child || this.#notified.has(id)) continue;
      if (agent.tools.agents.get(child.agent.split("@")[0])?.kind !== "workflow") continue;

      const command = { ...child, type: CANCEL_ANSWER, reply_to: ASK_PREFIX + id, data: { no_approvals: true } };
      (reply.fields.commands ??= []).push(command);
      (journal.entry.notified ??= []).push(id);
      this.#notified.add(id);
    }
  }

  /**
   * Marks the first entry in which this SDK sees a failing gather. If an SDK before 0.7.0 has seen it first, that has
   * either withdrawn the approvals of the open actions, or left them for good.
   * @param {() => string[]} spared
   */
  #noteFailure(spared) {
    if (this.#spared || this.failing().length === 0) return;
    this.#spared = new Set((this.execution.journal.notes("gathers").spared = spared()));
  }

  /** Returns the open calls, and the asks whose children may be running, apart from cleanup. */
  #actions() {
    const { open, children } = this.execution;
    return [...open, ...children.timedOut].filter(([, w]) => (w.kind === "call" || w.child) && !isCleanup(w));
  }

  /** Returns the actions that the branches of the failing gathers have started or wait for. */
  #failingActions() {
    const failed = new Set(this.failing());
    if (failed.size === 0) return [];

    for (const gather of this.all) if (gather.inner.some((inner) => failed.has(inner))) failed.add(gather);
    const failing = this.all.filter((gather) => failed.has(gather));

    // A branch may wait for a gather that other code has started earlier.
    const isPart = (/** @type {Operation} */ part) => failing.some((g) => g.operation.trace.extent?.has(part.trace));
    const earlier = this.all.slice(0, this.all.indexOf(failing[failing.length - 1]));
    for (const gather of earlier.reverse()) if (isPart(gather.operation)) failing.push(gather);

    return this.#actions().filter(([, { whole, operation }]) => isPart(whole?.() ?? operation));
  }

  // These follow the entry WILL_FAIL of a stored journal. Its interruption is a stop that ends when nothing is open. The
  // gather then throws its error in a running workflow, whose catch and finally blocks can still make calls.

  markUnhandled() {
    this.#unhandled = this.failing();
  }

  /** The failure that the workflow is waiting to throw. */
  get predictedFailure() {
    return failureOf(this.#unhandled.find(({ operation }) => !operation.done));
  }

  /** Begins the interruption, unless the later lines of the branches may be the only way to clean up. */
  afterUndo() {
    const { execution } = this;
    if (execution.stopped !== undefined || !this.predictedFailure) return;
    if (!execution.journal.adopt("interrupt", execution.undo.length > 0 || execution.unattended)) return;

    execution.warn("workflow.interrupted", { operations: execution.open.size });
    this.#interruption = new Operation(execution.scheduler);
    execution.stop(INTERRUPTED);
  }

  async #followInterruption() {
    const { execution } = this;
    const { scheduler } = execution;
    this.afterUndo();
    if (!this.#interruption) return;

    await scheduler.run();
    if (execution.open.size > 0) return;

    if (execution.stopped === INTERRUPTED) {
      if (scheduler.earlierCancellation) this.interruptedBy = this.predictedFailure;
      execution.resume();
    }
    this.#interruption.resolve(undefined);
    this.#interruption = undefined;
    await scheduler.run();
  }

  /** @param {Gather} gather */
  #afterInterruption(gather) {
    const results = () => this.results(gather);
    const interruption = this.#unhandled.includes(gather) && this.#interruption;
    return interruption ? interruption.settled().then(results) : results();
  }
}

/**
 * Returns the error of the first branch that has failed.
 * @param {Pick<Gather, "branches">} [gather]
 */
export function failureOf(gather) {
  const error = gather?.branches.find(({ error }) => error !== undefined && isFailed(error))?.error;
  return isFailed(error) ? error : undefined;
}

/**
 * Reports whether an input is the command of a parent whose gather has failed.
 * @param {Fields} input
 * @param {Fields} [parent]
 */
export function isWithdrawal({ type, reply_to, data }, parent) {
  return type === CANCEL_ANSWER && Boolean(parent && reply_to === parent.id && data?.no_approvals);
}
