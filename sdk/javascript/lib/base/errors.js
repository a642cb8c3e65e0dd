// The errors of the SDK, and how an error is reported to the node.

import { constants } from "node:os";
import { inspect } from "node:util";
import { location } from "./stack.js";

// The codes, besides those of the operating system, that DNS, fetch, axios and the SQLite drivers give transient errors.
const TRANSIENT_CODE =
  /^(ENOTFOUND|EAI_AGAIN|ERR_NETWORK|ERR_MEMORY_|UND_ERR_(SOCKET|\w+_TIMEOUT)|SQLITE_(BUSY|LOCKED|IOERR|FULL))/;
const TRANSIENT_SQLITE = [5, 6, 10, 13]; // SQLITE_BUSY, LOCKED, IOERR and FULL, as node:sqlite reports them

const EXHAUSTED = ["EMFILE", "ENFILE", "ENOMEM", "ERR_MEMORY_ALLOCATION_FAILED"];
const ALLOCATION_FAILED = "Array buffer allocation failed"; // V8's RangeError has no code

/**
 * The failures that were read from JSON. JavaScript cannot find a class by its name, so instanceof compares the names.
 * @type {WeakMap<object, { names: string[], is: (name: string) => boolean }>}
 */
export const restored = new WeakMap();

/** @type {WeakMap<object, string>} An option that Failure does not know. A subclass may have its own. */
export const unknownOption = new WeakMap();

/**
 * Declares optional members, which JSDoc cannot do in a class. A subclass may give them any type.
 * @type {new (message?: string, options?: { cause?: unknown }) => Error & { code?: any, data?: any, retry?: any }}
 */
const FailureBase = Error;

/** An expected failure. In a tool, it promises that this attempt has not acted. In a workflow, it runs the undo list. */
export class Failure extends FailureBase {
  name = "Failure";

  /**
   * The class, the code, the data and other JSON fields reach the caller. retry: false says that the failure is final.
   * @param {string} [message]
   * @param {{ code?: string | number, data?: unknown, retry?: boolean, cause?: unknown }} [options]
   */
  constructor(message, options) {
    super(message, options);

    const unknown = Object.keys(options ?? {}).find((key) => !["code", "data", "retry", "cause"].includes(key));
    if (unknown && new.target === Failure) unknownOption.set(this, unknown);

    // A subclass may have getters with these names.
    const { code, data, retry } = options ?? {};
    for (const [key, value] of Object.entries({ code, data, retry: retry !== false })) {
      if (value !== undefined) Reflect.set(this, key, value);
    }
  }

  /**
   * @param {any} value
   * @returns {boolean}
   */
  static [Symbol.hasInstance](value) {
    const { isPrototypeOf } = Object.prototype;
    const origin = this === Failure || this === Timeout ? undefined : restored.get(value);
    if (origin === undefined) return isPrototypeOf.call(this.prototype, value);
    if (!origin.is(this.name)) return false;

    // The code that follows may use the class's methods.
    if (!isPrototypeOf.call(this.prototype, value)) Reflect.setPrototypeOf(value, this.prototype);
    return true;
  }
}

/** An operation's timeout has passed. A call that throws it has certainly not run. */
export class Timeout extends Failure {
  name = "Timeout";
}

/** A call of an unattended workflow may or may not have acted. It is not a Failure, and is never retried. */
export class Uncertain extends Error {
  /** @readonly */
  name = "Uncertain";
}

/** The workflow is stopping. It is not a Failure, and a catch block should throw it again. */
export class Cancelled extends Error {
  /** @readonly */
  name = "Cancelled";
}

/** A step has failed, so that a node would pause its run, or wait for other code. The message has the stack. */
export class Paused extends Error {
  name = "Paused";
}

/** Carries the data of ctx.restart to the top of the workflow. */
export class Restart extends Error {
  name = "Restart";

  /** @param {{ data: unknown, types?: object }} start */
  constructor({ data, types }) {
    super("ctx.restart ends the function with this error; do not catch it");
    this.data = data;
    this.types = types;
  }
}

/** The SDK's own reason for not taking a step. */
export class StepError extends Error {
  /**
   * The node groups and publishes the failures of an unattended agent by their summary. So a message that varies with
   * the input needs a summary that does not.
   * @param {string} message
   * @param {{ summary?: string, cause?: unknown }} [options]
   */
  constructor(message, options = {}) {
    super(shorten(message), options);
    this.summary = options.summary ?? this.message;
  }
}

/** The step's input becomes a dead letter. */
export class Refused extends StepError {}

/** The run cannot continue until a person has changed something. The message must hold no user data. */
export class Stuck extends StepError {
  /** @type {object | undefined} The error's field of that name, which only the operator sees. */
  mismatch;
}

/** The code has gone on with a wrong idea of what happened, so even an abort sends nothing that it has published. */
export class Misled extends Stuck {}

/** The step has passed one of the node's limits. */
export class Exceeded extends Stuck {}

/** An error that can name its line only if the step has traced its promises. */
export class Untraced extends Stuck {}

/** A function in ctx.run has thrown too often. The cause is its last error. */
export class Exhausted extends Stuck {}

/** This code cannot take any step of the run, whatever the input. */
export class Broken extends Stuck {}

/** A kept workflow disagrees with the journal or with a replay, so the step is taken again without it. */
export class Diverged extends Error {}

/** A function in ctx.run has thrown the cause. Unlike the workflow's own code, it may succeed in a retry. */
export class RunFailed extends Error {}

/**
 * @param {unknown} error
 * @returns {error is Failure | Uncertain}
 */
export function isFailed(error) {
  return error instanceof Failure || error instanceof Uncertain;
}

/**
 * Reports whether a workflow may throw an error without having a bug.
 * @param {unknown} error
 */
export function isExpected(error) {
  return isFailed(error) || error instanceof Restart || error instanceof Cancelled;
}

/**
 * Reports whether a retry might cure an error, or one that has led to it.
 * @param {unknown} error
 */
export function isTransient(error) {
  for (const { name, code, errcode } of chain(error)) {
    if (name === "TimeoutError") return true;
    if (typeof code === "string" && (Object.hasOwn(constants.errno, code) || TRANSIENT_CODE.test(code))) return true;
    if (code === "ERR_SQLITE_ERROR" && TRANSIENT_SQLITE.includes(errcode & 0xff)) return true;
  }
  return false;
}

/**
 * Reports whether an error, or one that has led to it, shows that the process lacks memory or descriptors.
 * @param {unknown} error
 */
export function isExhaustion(error) {
  return chain(error).some(({ code, message }) => EXHAUSTED.includes(code) || message === ALLOCATION_FAILED);
}

/**
 * Returns an error and those that have led to it, as objects.
 * @param {unknown} error
 * @returns {Record<string, any>[]}
 */
function chain(error) {
  const links = new Set([error]);
  for (const link of links) {
    const { cause, errors } = Object(link);
    for (const inner of [cause, errors].flat()) links.add(inner);
  }
  return [...links].map(Object);
}

/**
 * Returns an error's type and location. Its text is left out, because a summary may be published.
 * @param {unknown} error
 */
export function summary(error) {
  const type = error instanceof Error ? error.constructor.name || error.name : `a thrown ${typeof error}`;
  const where = location(error);
  return where ? `${type} at ${where}` : type;
}

/** @param {unknown} error */
export function lastLine(error) {
  const text = shorten(error instanceof Error ? String(error.message) : inspect(error)).split("\n", 1)[0];
  return text ? `${summary(error)}: ${text}` : summary(error);
}

/**
 * Returns an error's stack and causes. Its other properties are left out, because HTTP clients keep credentials there.
 * @param {unknown} error
 * @returns {string}
 */
export function detail(error, depth = 0) {
  if (!(error instanceof Error)) return `${inspect(error, { depth: 0 })}\n`;

  const cause = error.cause === undefined || depth === 5 ? "" : `Caused by ${detail(error.cause, depth + 1)}`;
  const stack = String(error.stack ?? error.message); // its frames follow the message
  return `${shorten(stack.slice(0, -MAX_FAILURE_TEXT))}${stack.slice(-MAX_FAILURE_TEXT)}\n${cause}`;
}

const MAX_FAILURE_TEXT = 16 << 10; // bytes; it fits into an event even if JSON escapes each of them

/**
 * Cuts the text of an error, which must never be what the node refuses.
 * @param {string} text
 */
export function shorten(text) {
  if (3 * text.length <= MAX_FAILURE_TEXT) return text;

  const start = Buffer.alloc(MAX_FAILURE_TEXT);
  const { read, written } = new TextEncoder().encodeInto(text, start);
  return read === text.length ? text : `${start.toString("utf8", 0, written)}…`;
}

/** @param {Error} error */
export function failureText(error) {
  return shorten(String(error.message || error.constructor.name));
}

/**
 * Returns a thrown value, or a substitute if a getter, a proxy or an odd member keeps this module from describing it.
 * @param {unknown} error
 */
export function readable(error) {
  try {
    for (const read of [lastLine, detail, isTransient, isExhaustion]) read(error);
    return error;
  } catch {
    return new TypeError(`the thrown ${typeof error} cannot be described, because reading its properties fails`);
  }
}

/** The number of characters of an error's text in a workflow's state. */
export const MAX_TEXT = 500;

/**
 * Prints an error. Its text may quote a user's data, so the log of a node has that only in development.
 * @param {string} prefix
 * @param {unknown} error
 * @param {(error: unknown) => string} describe
 */
export function logError(prefix, error, describe = detail) {
  const isPrivate = process.env.POSTRIDER_HOSTED && !process.env.POSTRIDER_LOG_EXCEPTIONS;
  log(prefix + (isPrivate ? summary(error) : describe(error).trimEnd()));
}

/** @param {string} line */
export function log(line) {
  process.stderr.write(`${line}\n`);
}
