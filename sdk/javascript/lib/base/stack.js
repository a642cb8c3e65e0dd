// Reads stacks. No other module knows the text of a frame, or which files belong to the SDK.

import { basename, dirname, sep } from "node:path";
import { fileURLToPath } from "node:url";

const OWN_FILE = fileURLToPath(import.meta.url ?? "file:///bundle/lib/"); // CommonJS has no URL
const BUNDLED = !/[/\\]base[/\\]stack\.\w+$/.test(OWN_FILE);

// Going up as far from a bundle would take an application in /var/lib/shop for the SDK.
const SDK_DIRECTORY = dirname(dirname(BUNDLED ? OWN_FILE : dirname(OWN_FILE))) + sep;

const FRAME = /^\s+at (?:async |.*? \()?((?:file:\/)?\/.*):(\d+):(\d+)\)?$/gm;

/** The frames that differ between the operations of one loop. */
const INCIDENTAL_FRAME = /\n.*\((?:node:|index \d).*/g;

// A timer or I/O with a plain callback is tolerated, because loggers use those.
const PROMISED = /^\s+at (new Promise |.*node:.*(promises|undici|webcrypto))/m;

// Node.js schedules its own work when a promise is resolved twice, as in Promise.race.
const BOOKKEEPING = "node:internal/process/promises";

/** @typedef {{ stack?: string }} Site */

/**
 * Reports whether a source file is the user's own, and not part of the SDK or of an installed package.
 * @param {string} path
 */
export function inApplication(path) {
  const inSDK = path.startsWith(`${SDK_DIRECTORY}lib${sep}`) || path === `${SDK_DIRECTORY}index.js`;
  return !inSDK && !path.split(sep).includes("node_modules");
}

/**
 * Creates an error with a stack of that many frames. By default, the SDK's own frames can crowd out the application's.
 * @template {Error} E
 * @param {() => E} create
 */
export function withStack(create, frames = 1000) {
  // A limit of Infinity crashes Node.js 26 while a debugger is attached.
  const limit = Error.stackTraceLimit;
  Reflect.set(Error, "stackTraceLimit", frames);
  try {
    return create();
  } finally {
    Reflect.set(Error, "stackTraceLimit", limit);
  }
}

/** Returns FILE:LINE for the application's code that is running. */
export function runningLine() {
  return synchronousLocation(withStack(() => new Error()));
}

/**
 * Is like location, but ignores the frames that only await the code, such as the test that drives a Sim.
 * @param {unknown} error
 */
export function synchronousLocation(error) {
  return location({ stack: String(Object(error).stack).split(/^\s+at async /m, 1)[0] });
}

/**
 * Returns FILE:LINE for the innermost frame of the application in an error's stack.
 * @param {unknown} error
 * @returns {string | undefined}
 */
export function location(error) {
  const [frame] = applicationFrames(error);
  return frame && `${basename(frame.path)}:${frame.line}`;
}

/**
 * Yields the frames of the application in an error's stack, innermost first.
 * @param {unknown} error
 */
export function* applicationFrames(error) {
  for (const [, file, line, column] of String(Object(error).stack).matchAll(FRAME)) {
    const path = file.startsWith("file:") ? decodeURI(file.replace(/^file:\/\/|\?.*/g, "")) : file;
    if (inApplication(path)) yield { path, line: Number(line), column: Number(column) };
  }
}

/**
 * Gives an error the current stack if its own has no line of the application.
 * @param {Error} error
 */
export function ensureLocation(error) {
  if (synchronousLocation(error) === undefined) Error.captureStackTrace(error, ensureLocation);
}

/**
 * Returns the frames that all operations from one call site have in common.
 * @param {Site} site
 */
export function stableFrames({ stack }) {
  return String(stack).replace(INCIDENTAL_FRAME, "");
}

/**
 * Reports whether a timer or I/O was started for a promise.
 * @param {Site} site
 */
export function isPromised({ stack }) {
  const frames = String(stack);
  return PROMISED.test(frames) && !frames.includes(BOOKKEEPING);
}

/**
 * Reports whether the code ran in the executor of a new Promise.
 * @param {Site} site
 */
export function isInExecutor({ stack }) {
  return /^\s+at new Promise /m.test(String(stack));
}

/**
 * Is like isInExecutor, for a call of a native promise's then.
 * @param {Site} site
 */
export function isThenInExecutor({ stack }) {
  return /^\s+at Promise\.then [^]*^\s+at new Promise /m.test(String(stack));
}
