// Follows causes through a workflow's promises. JavaScript has no object for a branch, so this is the only way to tell
// which input a promise passes on, and whether the running code has been thrown Cancelled.

import { inspect } from "node:util";
import { promiseHooks } from "node:v8";
import { isThenInExecutor } from "../../base/stack.js";

/** @import { Candidate, Take } from "./races.js" */

/**
 * What has led to the running code.
 * @typedef {object} Cause
 * @property {Take} [take] The latest input.
 * @property {boolean} [cancelled]
 * @property {number} [interrupted] The time of the latest Interruption that it has seen.
 */

/**
 * When a promise was created, and in the callback of which other. A chain of traces would keep much more memory alive.
 * @typedef {{ created: number, creator?: Lineage }} Lineage
 */

/** What is known about one promise. */
export class Trace {
  /** @type {Take | undefined} The input that has settled it, unless its creator already had that input. */
  take;
  /** It passes Cancelled on. */
  cancelled = false;
  /** The time of the Interruption that it passes on. */
  interrupted = 0;
  /** It is the result of Promise.allSettled, whose reader is thrown nothing. */
  hidesErrors = false;
  /** @type {Promise<unknown> | undefined} Kept only if it has settled after a Cancelled. */
  promise;
  /** @type {Trace[]} One for each then and await. */
  readers = [];
  /** Its callback has run. */
  ran = false;
  settled = false;
  isDeadEnd = false;
  /** @type {Trace | undefined} Another promise, which its callback has settled. */
  settles;
  /** @type {Error | undefined} Has the stack of its then. */
  site;
  isOperation = false;
  /** @type {import("./extent.js").Extent | undefined} Set for a gather, or for a ctx.run with retries. */
  extent;
  /** When the first promise that it is made of was created. */
  since = 0;
  /** For an async function, when it has returned to its caller. That is known if it first awaits an operation. */
  suspended = Infinity;
  /** @type {Lineage} */
  lineage;

  /**
   * @param {Flow} flow
   * @param {Trace} [parent]
   */
  constructor(flow, parent) {
    this.flow = flow;
    this.parent = parent;
    this.origin = flow.cause;
    this.batch = flow.batch;
    this.created = ++flow.clock;
    this.lineage = { created: this.created, creator: flow.running?.lineage };
    this.since = parent?.since ?? this.created;
    if (parent?.readers.length === 0)
      parent.readers = [this]; // push would reserve space for 17
    else parent?.readers.push(this);
  }

  /** Whether it comes from a then in the executor of a new Promise. Reading the stack is slow. */
  get inExecutor() {
    return this.site !== undefined && isThenInExecutor(this.site);
  }

  /**
   * Whether its callback has ended by throwing Cancelled, as a finally block does. Only inspect can tell that at once.
   * @returns {boolean}
   */
  get rethrew() {
    const texts = [this, this.settles].map((trace) => inspect(trace?.promise, { depth: 0 }));
    return texts.some((text) => /^Promise \{\s*<rejected> \[?Cancelled\b/.test(text));
  }

  /** @param {number} time */
  isReadAfter(time) {
    return (this.readers.at(-1)?.created ?? 0) > time;
  }

  /** @param {Take | undefined} take */
  carry(take) {
    this.take = take;
    take?.carriers.push(this);
  }
}

/** The promises of one execution of a workflow. */
export class Flow {
  /** @type {Cause} */
  cause = {};
  /** Counts the promises. */
  clock = 0;
  /** @type {Candidate[]} The receives and calls that the current microtask has started. */
  batch = [];
  /** Only the SDK runs until the next traced callback, so new promises need no trace. */
  untraced = false;
  /** Whether traces get their sites. Without an input, nothing needs them. */
  keepsSites = false;
  /** @type {Trace[]} The callbacks that have started nothing, and whose results nothing reads. */
  deadEnds = [];
  /** No step is running the code. */
  suspended = false;
  /** Something besides the journal may have affected the code, so it must not continue in another step. */
  needsReplay = false;

  /** @type {Trace | undefined} The promise whose callback is running. */
  running;

  /** @param {Promise<unknown>} promise One from outside the workflow counts as settled. */
  trace(promise) {
    const trace = Traced.get(promise);
    return trace?.flow === this ? trace : Object.assign(new Trace(this), { settled: true });
  }

  /** Returns the trace that a new promise would get. */
  now() {
    return new Trace(this);
  }

  /**
   * Calls a function as a part of the branch in which a trace was created.
   * @template T
   * @param {Trace} trace
   * @param {() => T} fn
   */
  within(trace, fn) {
    const { running, cause } = this;
    this.running = trace;
    this.cause = { ...cause, interrupted: trace.origin.interrupted };
    try {
      return fn();
    } finally {
      Object.assign(this, { running, cause });
    }
  }

  /** Notes that the running code is thrown Cancelled without an await. */
  markCancelled() {
    this.cause = { ...this.cause, cancelled: true };
  }

  /** @param {number} time That of an Interruption which the running code is thrown without an await. */
  markInterrupted(time) {
    this.cause = { ...this.cause, interrupted: time };
  }
}

class Borrowed {
  /** @param {object} object Gets the private fields of the subclass. */
  constructor(object) {
    return object;
  }
}

/** Keeps a trace in a private field of its promise. A WeakMap with that many keys slows the garbage collector down. */
class Traced extends Borrowed {
  #trace;

  /**
   * @param {object} promise
   * @param {Trace} trace
   */
  constructor(promise, trace) {
    super(promise);
    this.#trace = trace;
  }

  /** @param {object} promise */
  static get(promise) {
    return #trace in promise ? promise.#trace : undefined;
  }
}

/**
 * Traces promises until the returned function is called.
 * @param {() => Flow | undefined} currentFlow
 */
export function tracePromises(currentFlow) {
  /** @type {Trace | undefined} */
  let running;
  let clock = 0;

  const stop = promiseHooks.createHook({
    init(promise, parent) {
      const flow = running?.flow ?? currentFlow();
      if (flow === undefined || flow.untraced) return;

      const trace = new Trace(flow, parent && flow.trace(parent));
      if (trace.parent) subscribe(trace, trace.parent, running);
      new Traced(promise, trace);
    },

    before(promise) {
      const trace = Traced.get(promise);
      if (trace === undefined) return;

      if (trace.parent?.settled === false) unwrap(trace, trace.parent);

      const { flow, parent, origin } = trace;
      [running, clock] = [trace, flow.clock];
      trace.ran = true;
      flow.needsReplay ||= flow.suspended;
      flow.running = trace;
      flow.batch = [];
      flow.untraced = false;
      flow.cause = {
        take: trace.take ?? parent?.take ?? origin.take,
        cancelled: parent?.cancelled || origin.cancelled,
        interrupted: Math.max(parent?.interrupted ?? 0, origin.interrupted ?? 0),
      };
    },

    after() {
      if (running === undefined) return;

      const { flow, site, readers } = running;
      if (site && readers.length === 0 && flow.clock === clock) {
        running.isDeadEnd = true;
        flow.deadEnds.push(running);
      }
      if (!running.isDeadEnd) running.site = undefined; // a stack takes more memory than the rest of a trace
      flow.cause = {};
      running = flow.running = undefined;
    },

    settled(promise) {
      const trace = Traced.get(promise);
      if (running && trace && !trace.parent) running.settles = trace;
      if (trace) settle(trace, promise);
    },
  });
  return () => void stop();
}

/**
 * @param {Trace} trace
 * @param {Trace} parent
 * @param {Trace} [running] Without a parent, it has been resolved with another promise, to which V8 now subscribes.
 */
function subscribe(trace, parent, running) {
  if (running && !running.parent) {
    // An async function may return a promise that it has made after taking an input.
    if (parent.created > running.created) trace.origin = parent.origin;
  } else if (trace.flow.keepsSites) {
    trace.site = (parent.created === trace.created - 1 && parent.site) || new Error();
  }
}

/**
 * To await an operation or a plain value, V8 wraps it in a promise, and names the async function's own promise as the
 * parent. Unlike a real reader, the wrapper runs or settles before that parent.
 * @param {Trace} trace
 * @param {Trace} parent
 */
function unwrap(trace, parent) {
  parent.readers = parent.readers.filter((reader) => reader !== trace);
  trace.parent = undefined;
  if (trace.batch === parent.batch) parent.suspended = trace.created + 1;
}

/**
 * @param {Trace} trace
 * @param {Promise<unknown>} promise
 */
function settle(trace, promise) {
  const { flow, origin, parent } = trace;
  const { take, cancelled, interrupted = 0 } = flow.cause;

  trace.settled = true;
  if (parent && !trace.ran) return unwrap(trace, parent);

  if (take && take !== origin.take) trace.carry(take);
  trace.cancelled ||= Boolean(cancelled);
  if (!trace.isOperation && !trace.hidesErrors) trace.interrupted = interrupted;
  if (trace.cancelled) trace.promise = promise;

  // An async function has ended before its first await. Its caller has not seen what it was thrown.
  if (trace.batch === flow.batch) flow.cause = origin;
}
