// The declaration of a group of devices, and the stored state of each. Its JSON is that of the Python SDK.

import { inspect } from "node:util";
import { same } from "./driver.js";

/** @import { Fields } from "../base/json.js" */
/** @import { Driver, Value } from "./driver.js" */

// The holder for an operator. No run has such a name.
export const OPERATOR = "an operator";

/**
 * @typedef {object} Group
 * @property {string} name
 * @property {Set<string>} devices
 * @property {Driver} driver
 * @property {Value | null} rest
 * @property {number | null} byHand In seconds, as are retry and travel.
 * @property {number} retry
 * @property {string | null} notify
 * @property {boolean} reportOnChange
 * @property {number} tolerance It is 0 without the option, as is travel.
 * @property {number} travel
 * @property {boolean} cutOff
 */

/**
 * @typedef {object} Hold
 * @property {string} holder
 * @property {Value} value
 * @property {string} until
 * @property {number} seconds
 * @property {boolean} accounted It has taken effect, or has been reported as missed.
 * @property {boolean} [lock]
 */

/**
 * The time after a command in which other values than the wanted one are not judged yet.
 * @typedef {object} Travel
 * @property {boolean} underway The last report in this time has had another value.
 * @property {boolean} uncommanded The last report was an uncommanded change.
 */

/** Times are ISO text. A value may be 0 or false, so only null means that there is none. */
export class DeviceState {
  // What the device should do

  /** @type {Value | null} Null while it gets no commands. */
  wanted = null;
  /** @type {Hold[]} The newest is last. */
  holds = [];
  /** @type {Hold | null} */
  by_hand = null;
  /** Until all holds have ended. */
  cut_off = false;
  /** @type {Value | null} Takes the place of rest, from the first hold until the return is confirmed. */
  previous = null;

  // What it has reported

  /** @type {Value | null} */
  reported = null;
  /** @type {string | null} The branch, which a restore changes. */
  reported_on = null;
  /** reported is not from a live message of that branch. */
  retained = false;
  /** @type {string | null} When the wanted value was confirmed. */
  confirmed_at = null;
  /** Only silence has confirmed the last command, so that is still repeated. */
  presumed = false;
  /** The app has been told. */
  unconfirmed = false;

  // What it has been sent

  awaiting = false;
  /** @type {string | null} */
  sent_at = null;
  /** @type {string | null} The deadline in the last command. */
  sent_until = null;
  /** @type {string | null} When the previous value was last sent, if it had no confirmation. */
  replaced_at = null;
  /** @type {Value[]} The commanded changes that it may yet report, in order. */
  in_flight = [];
  repeats = 0;
  /** The repeats that contradicting reports have caused. */
  corrections = 0;
  /** @type {string | null} */
  call = null;
  /** @type {Travel | null} */
  travel = null;
}

/**
 * Removes the unset fields of version 2, so that a device which needs none of them has the state of version 1.
 * @param {Fields} saved
 */
export function omitUnset(saved) {
  for (const record of [saved, ...saved.holds]) {
    for (const name of ["retained", "presumed", "travel", "lock"]) if (!record[name]) delete record[name];
  }
}

/** @param {Hold} hold */
export function isOperatorLock(hold) {
  return Boolean(hold.lock) && hold.holder === OPERATOR;
}

/**
 * Refuses a lock that could keep a pump running.
 * @param {Group} group
 * @param {Value} value
 * @param {unknown} lock
 */
export function checkLock({ name, rest }, value, lock = false) {
  if (typeof lock !== "boolean") throw new TypeError(`lock must be a boolean, not ${inspect(lock).slice(0, 80)}`);
  if (lock && rest !== null && !same(value, rest)) {
    throw new TypeError(`a lock on ${name} must be at its rest ${inspect(rest)}, not at ${inspect(value).slice(0, 80)}`);
  }
  return lock;
}

/**
 * @param {Group} group
 * @param {string} device
 */
export function runOf(group, device) {
  return `${group.name}-${device}`;
}
