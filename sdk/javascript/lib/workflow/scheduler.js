// Runs a workflow's code until all of it waits, and halts it after a bug.

import { Cancelled, Exceeded, Misled, Restart, Stuck, isExpected, isFailed, logError } from "../base/errors.js";
import { ensureLocation, location, runningLine, synchronousLocation } from "../base/stack.js";
import { Flow } from "./runtime/causes.js";
import { microtasks, watchMissingMembers } from "./runtime/patches.js";

/** @import { Trace } from "./runtime/causes.js" */

export const FOREIGN_AWAIT =
  "a workflow may await only ctx operations; use ctx.sleep, ctx.gather, and ctx.run for other async code";

const MAX_PROMISES = 64;

const ignore = () => {};

/** Ends a branch whose call was withdrawn. The workflow has not stopped, so it may recover. */
export class Withdrawn extends Cancelled {}

/** Ends a branch of a gather in which another has failed. */
export class Interruption extends Withdrawn {
  /** The branch's code has got it. */
  isSeen = false;

  /** @param {number} time The flow's clock. */
  constructor(time) {
    super("a parallel branch has failed");
    this.time = time;
  }
}

const isStop = (/** @type {unknown} */ error) => error instanceof Cancelled && !(error instanceof Withdrawn);

/** The promise of an operation. Unlike a plain one, it knows whether the workflow waits for it. */
export class Operation {
  done = false;
  /** @type {unknown} */
  value;
  /** @type {unknown} */
  error;
  trace;
  observed = false;
  waiters = 0;
  isRetriedCall = false;
  /** @type {(() => void) | undefined} Called when it has lost a race, and nothing else waits for it. */
  onAbandon;
  /** @type {(() => void) | undefined} Called once, when the workflow next waits for it. */
  onWait;
  /** @type {{ site: Error, trace: Trace } | undefined} A then that was added as soon as it existed. */
  callback;
  /** @type {{ stack?: string }} Has the stack of its creator. */
  origin;

  #scheduler;
  /** @type {(value: unknown) => void} */
  #resolve = ignore;
  /** @type {(error: unknown) => void} */
  #reject = ignore;
  /** @type {Promise<any>} */
  promise = new Promise((resolve, reject) => {
    this.#resolve = resolve;
    this.#reject = reject;
  });

  /** @param {Scheduler} scheduler */
  constructor(scheduler) {
    this.#scheduler = scheduler;
    scheduler.operations++;
    this.origin = scheduler.latest;
    this.trace = scheduler.flow.trace(this.promise);
    this.trace.isOperation = true;
  }

  /** The line that has created it. */
  get line() {
    return location(this.origin) ?? "an unknown line";
  }

  /** @param {unknown} value */
  resolve(value) {
    this.done = true;
    this.value = value;
    this.#resolve(value);
    this.#resolve = this.#reject = ignore; // a kept workflow holds its finished operations
  }

  /** @param {unknown} error */
  reject(error) {
    this.done = true;
    this.error = error;
    if (isStop(error)) this.#scheduler.cancelled.push(this);
    if (isFailed(error)) this.#scheduler.failures.add(error);
    if (error instanceof Interruption) {
      this.trace.interrupted = error.time;
      error.isSeen ||= this.observed;
    }
    this.#scheduler.rejections++;
    this.settled(); // the workflow may await it in a later step
    this.#reject(error);
    this.trace.cancelled = isStop(error) || error === this.#scheduler.fatal;
  }

  /** Returns the promise for code that waits. After a halt it never settles: a rejection would let a retry loop spin. */
  wait() {
    const { onWait } = this;
    this.onWait = undefined;
    this.observed = true;
    this.waiters++;
    if (this.#scheduler.ended) this.#scheduler.flow.needsReplay = true;
    if (isStop(this.error)) this.#scheduler.cancelled.push(this);
    if (this.error instanceof Interruption) this.error.isSeen = true;
    if (onWait && !this.#scheduler.halted) this.#scheduler.guard(onWait);
    return this.#scheduler.halted ? new Promise(ignore) : this.promise;
  }

  /** Waits for its end, without counting as a reader of the result. */
  settled() {
    const end = this.promise.catch(ignore);
    this.trace.readers.pop();
    return end;
  }

  /** @type {Promise<any>["then"]} */
  then(onResult, onError) {
    const result = this.wait().then(onResult, onError);
    const { flow } = this.#scheduler;
    if (this.trace.batch === flow.batch) this.callback ??= { site: new Error(), trace: flow.trace(result) };
    return result;
  }

  /** @type {Promise<any>["catch"]} */
  catch(onError) {
    return this.wait().catch(onError);
  }

  /** @type {Promise<any>["finally"]} */
  finally(onEnd) {
    return this.wait().finally(onEnd);
  }

  get [Symbol.toStringTag]() {
    return "Promise";
  }

  [Symbol.toPrimitive]() {
    throw this.#misuse();
  }

  toString() {
    throw this.#misuse();
  }

  toJSON() {
    throw this.#misuse();
  }

  #misuse() {
    const problem = `the operation from ${this.line} is not its result; is an await missing?`;
    const error = new Stuck(`${runningLine() ?? "the workflow's result"}: ${problem}`);
    this.#scheduler.halt(error);
    return error;
  }
}

watchMissingMembers(Operation);

/** It is also the Observer of the workflow's scope. */
export class Scheduler {
  flow = new Flow();
  /** @type {object | undefined} The ctx, for adapters, which do not get it from their framework. */
  context;
  /** Tells adapters the ID that the next operation gets. */
  nextId = () => "";
  /** @type {string | undefined} Set by an adapter once the code reads web streams, for the error of a foreign promise. */
  streamAdvice;
  ticked = false;
  /** @type {import("./runtime/patches.js").Observer["combine"]} */
  combine = (_, members, builtIn) => builtIn(members);
  /** @type {import("./runtime/patches.js").Observer["sideEffect"]} */
  sideEffect = ignore;
  slipped = 0;
  /** How many the workflow has made. */
  operations = 0;
  /** How many of them have ended with an error. */
  rejections = 0;
  muted = true;
  live = false;
  /** Whether it gets the stack of each promise, which is slow. */
  tracing = false;
  /** Once it has halted, the code has no effects, and its operations never finish. */
  halted = false;
  /** The step is over, so any code that still runs was left behind. */
  ended = false;
  /** @type {Set<unknown>} The failures of operations and of gathered branches. */
  failures = new Set();
  /** @type {Error[]} The failures of branches that nothing has awaited so far. */
  unawaited = [];
  /** @type {Pick<Operation, "waiters" | "error">[]} The operations that have thrown Cancelled in the current entry. */
  cancelled = [];
  /** @type {unknown} The first Cancelled that the code was thrown in an earlier entry. */
  earlierCancellation;
  /** @type {Error | undefined} The failure with which failFast has stopped the workflow. */
  fatal;
  /** @type {Restart | undefined} A restart on its way to the top of the workflow. */
  restarting;
  /** @type {Error} Has the stack of the latest operation, or of the declaration. */
  latest;

  /** @type {{ error: unknown } | undefined} */
  #bug;
  #reported = false;
  /** @type {{ rank: number, resolve: (value?: unknown) => void }[]} */
  #idle = [];
  /** @type {Error[]} The stacks of the latest promises of the step's own entry. */
  #promises = [];

  /** @param {Error} declaration */
  constructor(declaration) {
    this.latest = declaration;
  }

  /** Lets the code continue in another step. */
  nextStep() {
    this.halted = this.ended = this.live = this.#reported = false;
    this.muted = true;
  }

  /** Runs until all code waits. It throws the error that has halted the workflow, if any. */
  async run() {
    this.flow.untraced = true;
    await microtasks();
    while ((this.ticked || this.#idle.length > 0) && !this.halted) {
      if (this.ticked) this.ticked = false;
      else this.#idle.shift()?.resolve();
      await microtasks();
    }

    if (this.restarting) this.haltCaughtRestart();
    this.earlierCancellation ??= this.cancellation();
    this.cancelled = [];
    if (this.#bug) throw this.#bug.error;
  }

  /** Resolves when all other code waits, within the same entry. Of several callers, the lowest rank continues first. */
  idle(rank = Infinity) {
    const index = this.#idle.findLastIndex((other) => other.rank <= rank) + 1;
    return new Promise((resolve) => this.#idle.splice(index, 0, { rank, resolve }));
  }

  /**
   * Notes that the running code is about to be thrown a Cancelled without an await, and returns it.
   * @param {Cancelled} error
   */
  show(error) {
    this.cancelled.push({ waiters: 1, error });
    this.flow.markCancelled();
    return error;
  }

  /** Throws an error that has come up since the last run. Later ones are only logged. */
  report() {
    this.#reported = true;
    if (this.#bug) throw this.#bug.error;
  }

  /** @param {unknown} error */
  halt(error) {
    this.halted = this.flow.needsReplay = true;
    this.#bug ??= { error };
  }

  /** Throws if the step has halted at a limit. Nothing else would end a loop that never waits. */
  throwIfExceeded() {
    if (!this.ended && this.#bug?.error instanceof Exceeded) throw this.#bug.error;
  }

  haltCaughtRestart() {
    const where = location(this.restarting) ?? this.waitingAt();
    this.halt(new Misled(`ctx.restart at ${where} did not end the function; call it outside of try, in awaited code`));
  }

  /**
   * Halts if the body throws. A catch block in the workflow must not mistake a misuse of ctx for a failed operation.
   * @template T
   * @param {() => T} body
   */
  guard(body) {
    try {
      return body();
    } catch (bug) {
      if (bug instanceof Error) ensureLocation(bug);
      this.halt(bug);
      return undefined;
    }
  }

  /**
   * Returns an operation for the result of a branch. Other branches must not act while this one has a bug.
   * @param {PromiseLike<unknown>} branch
   * @param {boolean} [gathered] A restart in the branch is held until the other branches have finished.
   */
  spawn(branch, gathered = false) {
    const operation = new Operation(this);
    branch.then(
      (value) => operation.resolve(value),
      (error) => {
        if (error instanceof Restart) this.restarting = gathered ? undefined : error;
        if (isExpected(error)) operation.reject(error);
        else this.halt(error);
      },
    );
    return operation;
  }

  /** Returns the Cancelled that the code has been thrown in the current entry. */
  cancellation() {
    return this.cancelled.find(({ waiters }) => waiters > 0)?.error;
  }

  waitingAt() {
    return location(this.latest) ?? "the workflow";
  }

  /** Returns the line of the workflow that is running, or else of its latest operation. */
  caller() {
    return runningLine() ?? this.waitingAt();
  }

  /** @param {unknown} error */
  uncaught(error) {
    this.flow.needsReplay = true; // only a replay tells whether a later step has handled the rejection
    if (this.#reported) logError("code that a workflow has left behind threw ", error);
    else if (isFailed(error)) this.unawaited.push(error);
    else if (!isExpected(error)) this.halt(error);
  }

  /** @param {Error} stack */
  promised(stack) {
    if (this.#promises.push(stack) > MAX_PROMISES) this.#promises.shift();
  }

  /** Returns the line that has last created or awaited a promise of any kind. */
  promisedAt() {
    return this.#promises.map(synchronousLocation).findLast(Boolean) ?? this.waitingAt();
  }

  /** @param {Error} stack */
  foreign(stack) {
    const problem = this.streamAdvice ? `${FOREIGN_AWAIT}; ${this.streamAdvice}` : FOREIGN_AWAIT;
    if (!this.halted) this.halt(new Stuck(`${location(stack) ?? this.waitingAt()}: ${problem}`));
  }
}
