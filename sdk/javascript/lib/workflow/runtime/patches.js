// Patches Promise, fetch and the output while a workflow runs, to keep its code apart from the process.
//
// A workflow runs on the engine's own promises. Its replay never returns to the event loop, so no timer and no I/O can
// change the order in which its branches run.

import { createHook } from "node:async_hooks";
import { readable } from "../../base/errors.js";
import { replace } from "../../base/guard.js";
import { currentScope, within } from "../../base/scope.js";
import { isPromised, withStack } from "../../base/stack.js";
import { tracePromises } from "./causes.js";

const { nextTick } = process;
const { setImmediate } = globalThis; // a test may replace both with fakes

/**
 * What the patches report to a workflow's step.
 * @typedef {object} Hooks
 * @property {import("./causes.js").Flow} flow
 * @property {number} slipped The flow's clock when the code last read a member that ctx or an operation lacks.
 * @property {boolean} live The code has reached the step's own entry, where foreign promises are reported.
 * @property {string} [streamAdvice] Set if the code reads web streams.
 * @property {boolean} ticked Such code has scheduled a tick, so it does not wait yet.
 * @property {(error: unknown) => void} uncaught
 * @property {boolean} tracing It wants promised to be called.
 * @property {(stack: Error) => void} promised The code has made or awaited a promise.
 * @property {(stack: Error) => void} foreign The code has made a promise for a timer or for I/O.
 * @property {(kind: Combinator, members: unknown[], combine: (members: unknown[]) => Promise<unknown>) => Promise<unknown>} combine
 */
/** @typedef {import("../../base/scope.js").RunningWorkflow & Hooks} Observer */
/** @typedef {"all" | "any" | "race"} Combinator */

/** Only isolate gives a scope a workflow, so that workflow is an Observer. */
function currentObserver() {
  return /** @type {Observer | undefined} */ (currentScope()?.workflow);
}

/**
 * Notes each read of a member that a class lacks. The TypeError that usually follows is invisible if the code catches
 * it. The read itself is no error, because libraries probe objects that way.
 * @param {{ prototype: object }} type
 */
export function watchMissingMembers({ prototype }) {
  const watcher = new Proxy(Object.create(Object.getPrototypeOf(prototype)), {
    get(target, key, receiver) {
      const missing = !(key in target) && (typeof key === "string" ? key !== "then" : key === Symbol.iterator);
      const workflow = missing ? currentObserver() : undefined;
      if (workflow) workflow.slipped = workflow.flow.clock;
      return Reflect.get(target, key, receiver);
    },
  });
  Object.setPrototypeOf(prototype, watcher);
}

let isolated = 0;
let interceptsErrors = false;
/** @type {(() => void)[]} */
let restores = [];

/**
 * Runs a workflow's code. When the promise settles, the observer has seen all unhandled rejections.
 * @param {Observer} workflow
 * @param {() => Promise<void>} body
 */
export async function isolate(workflow, body) {
  if (!interceptsErrors) interceptErrors();
  if (isolated++ === 0) {
    restores = [mute(process.stdout), mute(process.stderr), refuseFetch(), ...COMBINATORS.map(observe)];
    restores.push(observeAllSettled(), watchPromises());
  }
  try {
    await undefined; // see microtasks
    workflow.flow.suspended = false;
    await within({ workflow }, body);
  } finally {
    workflow.flow.suspended = true;
    if (--isolated === 0) restores.forEach((restore) => restore());
    await new Promise((resolve) => setImmediate(resolve));
  }
}

/** Resolves when no microtask is left. The caller must itself be a microtask, because only then does a tick run last. */
export function microtasks() {
  return unwatched(() => new Promise((resolve) => nextTick(resolve)));
}

// A listener would not be enough: test runners have their own, which would fail the test for a Failure that a later step
// awaits. This stays in place, because a timer that a workflow has left behind can throw at any time.
function interceptErrors() {
  interceptsErrors = true;
  replace(process, "emit", (emit, self, args) => {
    const isError = args[0] === "unhandledRejection" || args[0] === "uncaughtException";
    const workflow = isError ? currentObserver() : undefined;
    if (workflow === undefined) return emit.apply(self, args);

    workflow.uncaught(readable(args[1]));
    return true;
  });
}

/** @param {object} stream */
function mute(stream) {
  return replace(stream, "write", (write, self, args) => {
    if (!currentObserver()?.muted) return unwatched(() => write.apply(self, args));

    if (typeof args.at(-1) === "function") queueMicrotask(args.at(-1));
    return true;
  });
}

// The hook would see fetch only after the request has begun, and without the caller's frames.
function refuseFetch() {
  if (globalThis.fetch === undefined) return () => {};

  return replace(globalThis, "fetch", (fetch, self, args) => {
    const workflow = currentObserver();
    if (workflow === undefined) return fetch.apply(self, args);

    workflow.foreign(withStack(() => new Error()));
    return new Promise(() => {});
  });
}

/** @type {Combinator[]} */
const COMBINATORS = ["all", "any", "race"];

/**
 * These functions abandon their other members when one decides the result. The workflow must know which.
 * @param {Combinator} kind
 */
function observe(kind) {
  return replace(Promise, kind, (combine, self, args) => {
    const workflow = currentObserver();
    if (workflow === undefined || !args[0]?.[Symbol.iterator]) return combine.apply(self, args);
    return workflow.combine(kind, [...args[0]], (members) => combine.call(self, members));
  });
}

/** A branch that collects the Cancelled of its parts has not seen it, and so is still cancelled. */
function observeAllSettled() {
  return replace(Promise, "allSettled", (collect, self, args) => {
    const result = collect.apply(self, args);
    const flow = currentObserver()?.flow;
    if (flow) flow.trace(result).hidesErrors = true;
    return result;
  });
}

let watchers = 0;
let stopTracing = () => {};
let watching = true;
const hook = createHook({
  init(_id, type) {
    const workflow = watching && type !== "Microtask" ? currentObserver() : undefined;
    if (workflow === undefined) return;
    if (type === "PROMISE" && !workflow.tracing) return;

    // The branches of a web stream's tee close in a tick. Ticks have a fixed order, and run before any timer or I/O.
    if (type === "TickObject" && workflow.streamAdvice) workflow.ticked = true;

    // The callback of a timer or of I/O could change the workflow's variables after the step.
    if (type !== "TickObject") workflow.flow.needsReplay = true;
    if (!workflow.live) return;

    const stack = withStack(() => new Error(), 30);
    if (type === "PROMISE") return workflow.promised(stack);

    if (type.endsWith("PROMISE") || isPromised(stack)) workflow.foreign(stack);
  },
});

/** Follows the promises of all workflows until the returned function is called. */
export function watchPromises() {
  if (watchers++ === 0) {
    hook.enable();
    stopTracing = tracePromises(() => currentObserver()?.flow);
  }

  return () => {
    if (--watchers > 0) return;
    hook.disable();
    stopTracing();
  };
}

/**
 * @template T
 * @param {() => T} body
 */
function unwatched(body) {
  const before = watching;
  watching = false;
  try {
    return body();
  } finally {
    watching = before;
  }
}
