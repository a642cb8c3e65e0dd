// The node's rules for inputs, states and effects that apply outside Sim too. The others are in sim/refusals.js.

import { Exceeded } from "./errors.js";
import { isObject } from "./json.js";
import { runningLine } from "./stack.js";

export const MAX_INPUT = 8 << 20;
export const MAX_STATE = 16 << 20;
export const MAX_REPLY = 32 << 20;
export const MAX_EFFECTS = 1000;
export const MAX_WORKFLOW_EFFECTS = 10_000;

export const ADVICE = "that limit is fixed, so keep large data in a file, and pass a reference to it";

/**
 * Returns a lower bound for the length of an encoded value's JSON, without copying its text.
 * @param {unknown} data
 */
export function leastSize(data) {
  let size = 0;
  for (const pending = [data]; pending.length > 0; ) {
    const item = pending.pop();
    size += typeof item === "string" ? item.length : 1;
    if (Array.isArray(item)) for (const part of item) pending.push(part);
    else if (isObject(item)) for (const key in item) pending.push(key, item[key]);
  }
  return size;
}

/**
 * Returns the error for a limit, with the line that is running.
 * @param {string} problem
 */
export function exceeded(problem) {
  const where = runningLine();
  return new Exceeded(where ? `${where}: ${problem}` : problem);
}

/**
 * @param {string} what
 * @param {number} limit
 */
export function tooLarge(what, limit) {
  return `${what} has more than ${limit} bytes; ${ADVICE}`;
}

/**
 * Reports whether a state has the field that is reserved for workflows.
 * @param {unknown} state
 * @returns {state is import("./json.js").Fields}
 */
export function isJournal(state) {
  return isObject(state) && "postrider_journal" in state;
}
