// Subscriptions, and the options that say which of their messages are stale.

import { inspect } from "node:util";
import { milliseconds } from "./time.js";

/**
 * The fields have the names of the declaration, which omits those that are undefined.
 * @typedef {{ max_age_ms?: number, latest?: true, retained?: boolean }} Options
 */

/** @typedef {{ filter: string, agent: string, run: string } & Options} Subscription */

export const OPTIONS = ["maxAge", "latest", "retained"];

/**
 * @param {{ maxAge?: unknown, latest?: unknown, retained?: unknown }} trigger
 * @returns {Options}
 */
export function readOptions({ maxAge, latest = false, retained }) {
  if (typeof latest !== "boolean") throw new TypeError(`latest must be true or false, not ${inspect(latest)}`);
  if (retained !== undefined && typeof retained !== "boolean") {
    throw new TypeError(`retained must be true for a state or false for an event, not ${inspect(retained)}`);
  }
  return { max_age_ms: maxAge == null ? undefined : maxAgeMs(maxAge), latest: latest || undefined, retained };
}

/** @param {unknown} maxAge */
function maxAgeMs(maxAge) {
  let age;
  try {
    age = milliseconds(maxAge);
  } catch (error) {
    throw new TypeError(`maxAge: ${Object(error).message}`);
  }
  if (age < 1) throw new RangeError(`maxAge must be at least 1ms, not ${inspect(maxAge)}; omit it for no limit`);
  return Math.round(age);
}
