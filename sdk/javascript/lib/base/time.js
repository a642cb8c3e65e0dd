// Durations and times, in the forms of the agent protocol.

import { inspect } from "node:util";

/** @typedef {string} Duration Text such as "30s", "1h30m" or "7d". */

/** @type {Record<string, number>} */
const UNITS = { ns: 1e-6, us: 1e-3, µs: 1e-3, ms: 1, s: 1e3, m: 6e4, h: 36e5, d: 864e5, w: 6048e5 };
const PART = /\s*([0-9]+\.?[0-9]*|\.[0-9]+)\s*(ns|us|µs|ms|s|m|h|d|w)\s*/g;
const LONGEST = 292 * 365 * UNITS.d;

/** @param {unknown} duration */
export function milliseconds(duration) {
  if (typeof duration === "number") {
    throw new TypeError(`the duration ${duration} needs a unit, as in "${duration}ms" or "${duration}s"`);
  }
  if (typeof duration !== "string" || (duration !== "0" && (!duration || duration.replace(PART, "")))) {
    throw new TypeError(`${inspect(duration)} is not a duration such as "30s", "5m", "1h30m" or "7d"`);
  }

  let total = 0;
  for (const [, number, unit] of duration.matchAll(PART)) total += Number(number) * UNITS[unit];
  if (total > LONGEST) throw new RangeError(`the duration ${inspect(duration)} is longer than 292 years`);
  return total;
}

/** @param {Duration} duration */
export function expiry(duration) {
  return `${Math.max(1, Math.round(milliseconds(duration)))}ms`;
}

/**
 * Returns the field that makes a command a timer.
 * @param {Duration | Date} when
 */
export function due(when) {
  return when instanceof Date ? { at: timestamp(when) } : { in: `${Math.round(milliseconds(when))}ms` };
}

/** @param {Date} moment */
export function timestamp(moment) {
  return moment.toISOString().replace("Z", "000Z");
}
