// Tells which workflow or call the running code belongs to, and keeps a workflow's code apart from the process.
//
// A workflow runs on the engine's own promises. Its replay never returns to the event loop, so no timer and no I/O can
// change the order in which its branches run.

import { AsyncLocalStorage, createHook } from "node:async_hooks";
import { tracePromises } from "../workflow/runtime/causes.js";
import { isPromised, withStack } from "./stack.js";

const { nextTick } = process;
const { setImmediate } = globalThis; // a test may replace both with fakes

/**
 * What the process reports to a workflow's step.
 * @typedef {object} Observer
 * @property {import("../workflow/runtime/causes.js").Flow} flow
 * @property {import("../workflow/context.js").Workflow} [context]
 * @property {(action: string, line?: string) => void} sideEffect
 * @property {number} slipped The flow's clock when the code last read a member that ctx or an operation lacks.
 * @property {boolean} muted Output is discarded.
 * @property {boolean} live The code has reached the step's own entry, where foreign promises are reported.
 * @property {(error: unknown) => void} uncaught
 * @property {boolean} tracing It wants promised to be called.
 * @property {(error: unknown) => void} halt
 * @property {(stack: Error) => void} promised The code has made or awaited a promise.
 * @property {(stack: Error) => void} foreign The code has made a promise for a timer or for I/O.
 * @property {(kind: Combinator, members: unknown[], combine: (members: unknown[]) => Promise<unknown>) => Promise<unknown>} combine
 */
/** @typedef {"all" | "any" | "race"} Combinator */
/** @typedef {{ workflow?: Observer, runOf?: object, journalShare?: number, step?: boolean, misuse?: Error,
 *   call?: import("../agents/tool.js").Call }} Scope */

/** @type {AsyncLocalStorage<Scope>} */
const scopes = new AsyncLocalStorage();

export function currentScope() {
  return scopes.getStore();
}

/**
 * @template T
 * @param {Scope} scope
 * @param {() => T} body
 */
export function within(scope, body) {
  return scopes.run(scope, body);
}

/**
 * Returns the error for a misuse of the SDK. The step fails even if the code catches it.
 * @param {Error} error
 */
export function misuse(error) {
  const scope = scopes.getStore();
  if (scope) scope.misuse ??= error;
  scope?.workflow?.halt(error);
  return error;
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
      const workflow = missing ? scopes.getStore()?.workflow : undefined;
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
    restores.push(watchPromises());
  }
  try {
    await undefined; // see microtasks
    workflow.flow.suspended = false;
    await scopes.run({ workflow }, body);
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
    const workflow = isError ? scopes.getStore()?.workflow : undefined;
    if (workflow === undefined) return emit.apply(self, args);

    workflow.uncaught(args[1]);
    return true;
  });
}

/** @param {object} stream */
function mute(stream) {
  return replace(stream, "write", (write, self, args) => {
    if (!scopes.getStore()?.workflow?.muted) return unwatched(() => write.apply(self, args));

    if (typeof args.at(-1) === "function") queueMicrotask(args.at(-1));
    return true;
  });
}

// The hook would see fetch only after the request has begun, and without the caller's frames.
function refuseFetch() {
  if (globalThis.fetch === undefined) return () => {};

  return replace(globalThis, "fetch", (fetch, self, args) => {
    const workflow = scopes.getStore()?.workflow;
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
    const workflow = scopes.getStore()?.workflow;
    if (workflow === undefined || !args[0]?.[Symbol.iterator]) return combine.apply(self, args);
    return workflow.combine(kind, [...args[0]], (members) => combine.call(self, members));
  });
}

/**
 * Wraps a method, and returns a function that restores it.
 * @param {any} object
 * @param {string} name
 * @param {(original: Function, self: unknown, args: any[]) => unknown} wrapper
 */
export function replace(object, name, wrapper) {
  const original = object[name];
  Reflect.set(
    object,
    name,
    /** @this {unknown} */ function (/** @type {any[]} */ ...args) {
      return wrapper(original, this, args);
    },
  );
  return () => void Reflect.set(object, name, original);
}

let watchers = 0;
let stopTracing = () => {};
let watching = true;
const hook = createHook({
  init(_id, type) {
    const workflow = watching && type !== "Microtask" ? scopes.getStore()?.workflow : undefined;
    if (workflow === undefined) return;
    if (type === "PROMISE" && !workflow.tracing) return;

    // The callback of a timer or of I/O could change the workflow's variables after the step.
    if (type !== "TickObject") workflow.flow.disturbed = true;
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
    stopTracing = tracePromises(() => scopes.getStore()?.workflow?.flow);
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
