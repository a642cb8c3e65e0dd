// The declaration of a group of devices, and the stored state of each. Its JSON is that of the Python SDK.

/** @import { Driver, Value } from "./driver.js" */

/**
 * @typedef {object} Group
 * @property {string} name
 * @property {Set<string>} devices
 * @property {Driver} driver
 * @property {Value | null} rest
 * @property {number | null} byHand In seconds, as is retry.
 * @property {number} retry
 * @property {string | null} notify
 */

/**
 * @typedef {object} Hold
 * @property {string} holder
 * @property {Value} value
 * @property {string} until
 * @property {number} seconds
 * @property {boolean} accounted It has taken effect, or has been reported as missed.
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
  /** @type {string | null} Of the wanted value. */
  confirmed_at = null;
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
}

/**
 * @param {Group} group
 * @param {string} device
 */
export function runOf(group, device) {
  return `${group.name}-${device}`;
}
