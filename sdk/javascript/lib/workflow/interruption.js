// Cancels the other branches of a ctx.gather in which one has failed.
//
// Each branch gets Cancelled once. If it waits for a started call, it gets the result first, so that it can register its
// undo, and its next operation throws Cancelled. A finally block is skipped over, because no error may have entered it.
// So is a block of ctx.cleanup.

import { Cancelled, Failure, isFailed } from "../base/errors.js";
import { withStack } from "../base/stack.js";
import { protects, running } from "./cleanup.js";
import { finallyBlocks } from "./runtime/finally.js";
import { Interruption, Operation, Withdrawn } from "./scheduler.js";

/** @import { Site } from "../base/stack.js" */
/** @import { Execution, Open } from "./execution.js" */
/** @import { Gather } from "./gathers.js" */
/** @import { Trace } from "./runtime/causes.js" */

/**
 * An unfinished branch, also of a gather that is itself a branch.
 * @typedef {{ promise: PromiseLike<unknown>, trace: Trace, of: Gather }} Member
 */

/**
 * @typedef {object} Cancellation
 * @property {Gather} gather The one that has failed.
 * @property {Gather} of The one whose branch is cancelled.
 * @property {Interruption} error
 * @property {boolean} hasWork The branch is more than a wait or a ctx.run.
 */

const CUT_SHORT =
  "ctx.gather has cancelled a branch after a failure, so the workflow would end without that work; " +
  "to let the other branches finish, pass { failFast: false }";
const CHOICE = "resume the run to accept its result and undo nothing, or cancel it to perform its undo list";

export class Interruptions {
  /** Why the run has paused. */
  question = "";
  /** @type {WeakMap<Gather, number>} How many of its failures have been decided. */
  #failures = new WeakMap();
  /** @type {Map<Trace, Cancellation>} By branch. */
  #cancelled = new Map();
  /** @type {Set<Gather>} Those with cancelled branches whose code may still run. */
  #active = new Set();
  #seenFailures = 0;
  #decisions = 0;
  #execution;

  /** @param {Execution} execution */
  constructor(execution) {
    this.#execution = execution;
  }

  begin() {
    this.#decisions = 0;
  }

  /** Whether advance may have work. */
  get isDue() {
    return this.#applies && (this.#active.size > 0 || this.#seenFailures !== this.#execution.scheduler.rejections);
  }

  /** After a stop, only the gathers in cleanup blocks have branches left to cancel. */
  get #applies() {
    return this.#execution.stopped === undefined || this.#execution.cleanup.count > 0;
  }

  /**
   * Is called when all code waits, and reports whether it has let the code continue.
   * @param {Gather[]} gathers
   */
  async advance(gathers) {
    const { scheduler, stopped, open } = this.#execution;
    for (const gather of this.#active) {
      const { done, trace } = gather.operation;
      const hasEnded = done && !open.values().some(({ operation }) => trace.extent?.has(operation.trace));
      if (hasEnded) this.#active.delete(gather);
    }
    if (!this.#applies || this.#seenFailures === scheduler.rejections) return false;

    this.#seenFailures = scheduler.rejections;
    const waiting = gathers.filter(({ operation, block }) => !operation.done && (stopped === undefined || running(block)));
    const cancelled = waiting.filter((gather) => this.#decide(gather));
    if (cancelled.length > 0) await scheduler.run();
    return cancelled.length > 0;
  }

  /**
   * Cancels the others after a new failure. A replay follows the record, whatever failFast says now.
   * @param {Gather} gather
   */
  #decide(gather) {
    // A withdrawn call is no news after a failure, which may have caused it.
    const errors = errorsOf(gather);
    const failures = errors.filter(isFailed).length || Math.min(errors.length, 1);
    if (failures <= (this.#failures.get(gather) ?? 0)) return false;
    this.#failures.set(gather, failures);

    const execution = this.#execution;
    const waits = new Map(execution.open.values().map((waiting) => [waiting.operation.trace, waiting]));
    const isSpared = (/** @type {Member} */ { trace, of }) => waits.get(trace)?.kind === "call" && arePlain(gather, of);
    const others = unfinished(gather).filter((other) => !this.#cancelled.has(other.trace) && !isSpared(other));
    const cancels = gather.failFast === undefined || (gather.failFast && running(gather.block) !== undefined);
    if (!this.#adopt("cancel branches", others.length > 0 && cancels)) return false;

    const time = ++execution.scheduler.flow.clock;
    const added = new Set();
    for (const { promise, trace, of } of others) {
      const cancellation = { gather, of, error: new Interruption(time), hasWork: hasWork(promise, waits.get(trace)) };
      this.#cancelled.set(trace, cancellation);
      this.#active.add(of);
      added.add(cancellation);
    }
    if (added.values().some(({ hasWork }) => hasWork)) {
      execution.warn("workflow.interrupted", { operations: execution.open.size });
    }

    for (const [id, waiting] of [...execution.open]) this.#withdraw(id, waiting, added);
    execution.dropClosedCalls();
    return true;
  }

  /**
   * @param {string} id
   * @param {Open} waiting
   * @param {Set<Cancellation>} added
   */
  #withdraw(id, waiting, added) {
    const { kind, operation, compensation, withdrawal, cancelling } = waiting;
    const whole = waiting.whole?.() ?? operation;
    const cancellation = [...this.#pending(operation.trace), ...this.#pending(whole.trace)].find((c) => added.has(c));
    if (!cancellation || compensation || withdrawal || cancelling) return;
    if (protects(waiting.block, cancellation.gather)) return;

    // A call that nothing awaits, such as a last notification, is still made.
    if (kind === "call" && (!whole.observed || arePlain(cancellation.gather, cancellation.of))) return;
    if (!this.#isCleaningUp(cancellation, operation.trace, [operation.origin])) {
      this.#execution.interrupt(id, cancellation.error);
    }
  }

  /**
   * Returns the cancellations that the code which has created a promise had not seen.
   * @param {Trace} trace
   */
  #pending(trace) {
    const branches = [...this.#active].flatMap(({ operation }) => operation.trace.extent?.branchesOf(trace) ?? []);
    const cancellations = branches.flatMap((branch) => this.#cancelled.get(branch) ?? []);
    return cancellations.filter(({ gather }) => (trace.origin.interrupted ?? 0) < gather.operation.trace.since);
  }

  /**
   * Returns the error for a new operation or message of the running code, if that has a cancellation pending.
   * @param {Operation} [operation]
   */
  refusal(operation) {
    const { scheduler, stopped, cleanup } = this.#execution;
    if (this.#active.size === 0 || (stopped !== undefined && !cleanup.block)) return undefined;

    const trace = operation?.trace ?? scheduler.flow.now();
    const cancellation = this.#pending(trace).find(({ gather }) => !protects(cleanup.block, gather));
    if (!cancellation) return undefined;

    const sites = [withStack(() => new Error()), operation?.origin ?? {}];
    return this.#isCleaningUp(cancellation, trace, sites) ? undefined : cancellation.error;
  }

  /**
   * A block around the failed gather does not count. A block around a gather in its branch does.
   * @param {Cancellation} cancellation
   * @param {Trace} trace
   * @param {Site[]} sites
   */
  #isCleaningUp({ gather }, trace, sites) {
    const { journal, gathers } = this.#execution;
    if (!journal.live) return this.#adopt("skip interruption", false);

    const { origin, trace: outer } = gather.operation;
    const inner = gathers.all.map(({ operation }) => operation).filter((g) => g.trace.since >= outer.since);
    const around = inner.filter((g) => g.trace.extent?.has(trace)).map((g) => g.origin);
    const blocks = new Set([...sites, ...around].flatMap(finallyBlocks));
    return this.#adopt("skip interruption", !blocks.isSubsetOf(new Set(finallyBlocks(origin))));
  }

  /**
   * Records a decision, or follows the recorded one. The number tells the decisions of one entry apart.
   * @param {string} name
   * @param {boolean} wanted
   */
  #adopt(name, wanted) {
    return this.#execution.journal.adopt(`${name} ${this.#decisions++}`, wanted);
  }

  /**
   * Reports whether a branch of a gather has got its Cancelled.
   * @param {Trace} [branch]
   */
  hasEnded(branch) {
    return Boolean(branch && this.#cancelled.get(branch)?.error.isSeen);
  }

  /** The cancellation of a branch that has left some of its work undone. */
  get cutShort() {
    return this.#cancelled.values().find(({ hasWork, error }) => hasWork && error.isSeen);
  }

  /** Precedes a result or a restart after cutShort, which only a person can accept. It returns the error if none does. */
  async confirm() {
    const execution = this.#execution;
    const problem = `${this.cutShort?.gather.operation.line}: ${CUT_SHORT}`;
    if (execution.stopped !== undefined) return new Cancelled(execution.stopped);
    if (!execution.journal.decide("resume", !execution.unattended)) return new Failure(problem);

    this.question = `${problem}; ${CHOICE}`;
    const { operation } = execution.start({ kind: "resume", name: "" });
    await operation.settled();
    return /** @type {Error | undefined} */ (operation.error);
  }
}

/**
 * Returns the failures and the withdrawals. Those of a gather that is itself a branch count, since no code can catch them.
 * @param {Gather} gather
 * @returns {unknown[]}
 */
function errorsOf({ branches, inner }) {
  const errors = branches.map(({ error }) => error).filter((error) => !(error instanceof Interruption));
  const own = errors.filter((error) => isFailed(error) || error instanceof Withdrawn);
  return [...own, ...inner.filter(({ operation }) => !operation.done).flatMap(errorsOf)];
}

/**
 * Returns the unfinished branches, but not those of an inner gather that has failed.
 * @param {Gather} of
 * @returns {Member[]}
 */
function unfinished(of) {
  return of.branches.flatMap((branch, i) => {
    const trace = of.traces[i];
    const inner = of.inner.find(({ operation }) => operation.trace === trace);
    if (branch.done || !trace) return [];
    if (inner) return errorsOf(inner).length > 0 ? [] : unfinished(inner);
    return [{ promise: of.promises[i], trace, of }];
  });
}

/**
 * The calls of such gathers are made whatever the others do, because they have no order.
 * @param {Gather[]} gathers
 */
function arePlain(...gathers) {
  return gathers.every(({ traces }) => traces.every((trace) => trace?.isOperation));
}

/**
 * A call that needs an approval does not count, because failFast: false withdraws it too.
 * @param {PromiseLike<unknown>} branch
 * @param {Open} [waiting] The branch, if that is a single operation.
 */
function hasWork(branch, waiting) {
  if (!waiting) return !(branch instanceof Operation) || branch.isRetriedCall;
  return Boolean(waiting.child || (waiting.kind === "call" && waiting.brief));
}
