// The options of app.devices, and its result, which requests holds. The node runs the rules.

import { inspect } from "node:util";
import { Effects, backendOf } from "../agents/effects.js";
import { checkName } from "../agents/tool.js";
import * as json from "../base/json.js";
import { MAX_ORIGINAL_NAME } from "../base/names.js";
import * as time from "../base/time.js";
import { checkOptions, checkText } from "../values/validators.js";
import { runOf } from "./agent.js";
import { Driver, checkValue, same } from "./driver.js";

/** @import { Context } from "../agents/handler.js" */
/** @import { Workflow } from "../workflow/context.js" */
/** @import { DriverOptions, Value } from "./driver.js" */

/**
 * @typedef {object} GroupOptions
 * @property {Value | null} [rest] The value outside a hold. Without it, a device returns to what it reported before.
 * @property {time.Duration | null} [byHand] Lets an uncommanded change stand for that long. It is for lamps, and never
 *   for valves or pumps.
 * @property {time.Duration} [retry] The delay before the first repeat, 5s by default.
 * @property {string | null} [notify] Names an agent that handles device.unconfirmed, for example.
 * @property {boolean} [reportOnChange] The device does not answer a command that changes nothing.
 * @property {number | null} [tolerance] How far a reported number may be from a held one.
 * @property {time.Duration | null} [travel] How long the device may report other values after a command.
 * @property {boolean} [cutOff] With false, a held device that returns to rest by itself gets the held value again.
 */

/** @typedef {DriverOptions & GroupOptions} DeviceOptions */

/**
 * @typedef {object} Group
 * @property {string} name
 * @property {Set<string>} devices
 * @property {Driver} driver
 * @property {Value | null} rest
 * @property {number} byHandMs It is 0 without the option, as are travelMs and tolerance.
 * @property {number} retryMs
 * @property {number} travelMs
 * @property {number} tolerance
 * @property {string | null} notify
 * @property {boolean} reportOnChange
 * @property {boolean} cutOff
 */

/**
 * The data of the events of app.devices, and of the inputs for the agent that notify names.
 * @typedef {object} DeviceNotice
 * @property {string} devices The name that was given to app.devices.
 * @property {string} device
 * @property {Value | null} value
 * @property {string} text A sentence for a person, such as: valve 2 has not confirmed CLOSE
 * @property {string} reason Why a hold has not taken effect, such as late or unconfirmed. It is empty in the other
 *   notices.
 */

const OPTIONS = [
  ...["command", "report", "rest", "field", "reads", "payload", "byHand", "retry", "notify"],
  ...["reportOnChange", "tolerance", "travel", "cutOff"],
];

/** Devices that are at rest unless they are held. app.devices declares them. */
export class Devices {
  #group;

  /** @param {Group} group */
  constructor(group) {
    this.#group = group;
  }

  /**
   * Keeps a device at a value for a duration or until a time. It replaces this run's hold on the device.
   *
   * The newest hold of all runs decides. A workflow that fails or is cancelled releases its holds.
   *
   * With lock, it outranks the other runs' holds that have none. If the device has rest, a lock must be at rest.
   * @param {Context | Workflow} ctx
   * @param {string} device
   * @param {Value} value
   * @param {time.Duration | Date} duration
   * @param {{ lock?: boolean }} [options]
   */
  hold(ctx, device, value, duration, options = {}) {
    const backend = backendOf(checkContext(ctx));
    backend.noteHold?.(() => this.#command(ctx, device, "release"), options?.lock === true);

    backend.act(() => {
      const length = Math.round(lengthOf(duration, ctx.now));
      const until = time.timestamp(new Date(Date.parse(backend.now()) + length));
      const data = { value: checkValue("the value", value), duration: `${length}ms`, until };
      const lock = checkLock(this.#group, data.value, checkOptions("hold", options, ["lock"]).lock);

      // A replay does not compare the duration or the lock, so an edit of them strands no run.
      return { ...this.#command(ctx, device, "hold", lock ? { ...data, lock } : data), args: [device, data.value] };
    });
  }

  /**
   * Ends this run's hold on a device, if it has one.
   * @param {Context | Workflow} ctx
   * @param {string} device
   */
  release(ctx, device) {
    const backend = backendOf(checkContext(ctx));
    backend.act(() => this.#command(ctx, device, "release"));
    backend.noteRelease?.(runOf(this.#group.name, device));
  }

  /**
   * Waits until a device has the value of this run's hold, which it may already have.
   *
   * If the hold ends first, it throws a Failure whose code is the reason, as ended returns it.
   * @param {Workflow} ctx
   * @param {string} device
   * @param {{ timeout?: time.Duration | Date }} [options]
   * @returns {Promise<void>}
   */
  confirmed(ctx, device, options = {}) {
    return this.#follow(ctx, device, "confirmed", options);
  }

  /**
   * Waits until this run's hold on a device has ended, which it may already have, and returns the reason.
   *
   * That is expired, released, cancelled, cut_off or restored. If the hold has not taken effect, it can also be late,
   * locked, unconfirmed, overridden, by_hand or unknown_value. A renewal with the same value is no end.
   * @param {Workflow} ctx
   * @param {string} device
   * @param {{ timeout?: time.Duration | Date }} [options]
   * @returns {Promise<string>}
   */
  ended(ctx, device, options = {}) {
    return this.#follow(ctx, device, "ended", options);
  }

  /**
   * @param {Workflow} ctx
   * @param {string} device
   * @param {string} type
   * @param {{ timeout?: time.Duration | Date }} options
   */
  #follow(ctx, device, type, options) {
    const follow = ctx instanceof Effects ? backendOf(ctx).follow : undefined;
    if (!follow) throw new TypeError(`the first argument of ${type} is the ctx of a workflow; a handler cannot wait`);

    return follow(() => [this.#command(ctx, device, type).item, checkOptions(type, options, ["timeout"]).timeout]);
  }

  /**
   * @param {Effects} ctx
   * @param {string} device
   * @param {string} type
   * @param {json.Fields | null} data
   */
  #command(ctx, device, type, data = null) {
    const { name, devices } = this.#group;
    if (ctx.tenant !== "default") {
      throw new TypeError(`devices belong to the tenant default, so a run of ${ctx.tenant} cannot hold them`);
    }
    if (!devices.has(device)) {
      const known = json.stringify([...devices]).slice(0, 200);
      throw new TypeError(`${name} has no device ${inspect(device)}; it has ${known}`);
    }

    const item = { agent: name, run: runOf(name, device), type, data };
    return { field: "commands", item, action: `send ${name} ${type}`, args: [device] };
  }
}

/**
 * @param {string} name
 * @param {Iterable<string>} names
 * @param {DeviceOptions} options
 * @returns {Group}
 */
export function readGroup(name, names, options) {
  const devices = readNames(checkName("agent", name), names);
  const { rest, byHand, retry = "5s", notify = null } = checkOptions("app.devices", options, OPTIONS);
  const { reportOnChange = false, tolerance, travel, cutOff = true } = options;

  return {
    name,
    devices,
    driver: new Driver(options),
    rest: rest == null ? null : checkValue("rest", rest),
    byHandMs: byHand == null ? 0 : readMilliseconds("byHand", byHand),
    retryMs: readMilliseconds("retry", retry),
    notify,
    reportOnChange: readFlag("reportOnChange", reportOnChange),
    tolerance: tolerance == null ? 0 : readTolerance(tolerance),
    travelMs: travel == null ? 0 : readMilliseconds("travel", travel),
    cutOff: readFlag("cutOff", cutOff),
  };
}

/**
 * @param {string} option
 * @param {unknown} flag
 */
function readFlag(option, flag) {
  if (typeof flag === "boolean") return flag;
  throw new TypeError(`${option} must be true or false, not ${inspect(flag)}`);
}

/** @param {number} tolerance */
function readTolerance(tolerance) {
  if (Number.isFinite(tolerance) && tolerance >= 0) return tolerance;
  throw new TypeError(`tolerance must be a number that is not negative, such as 0.5, not ${inspect(tolerance)}`);
}

/**
 * @param {string} group
 * @param {Iterable<string>} names
 */
function readNames(group, names) {
  if (typeof names !== "object" || !names?.[Symbol.iterator]) {
    throw new TypeError(`the devices must be a list of names, such as ["2", "3"], not ${inspect(names)}`);
  }

  const unique = [...new Set(names)].map((name) => checkText("name of a device", name)).sort(json.byCodePoint);
  for (const name of unique) {
    if (/[{}\p{Cc}]/u.test(name) || Buffer.byteLength(runOf(group, name)) > MAX_ORIGINAL_NAME) {
      throw new TypeError(`the device name ${inspect(name)} is too long, or has braces or control characters`);
    }
  }
  return new Set(unique);
}

/**
 * @param {string} option
 * @param {time.Duration} duration
 */
function readMilliseconds(option, duration) {
  let length;
  try {
    length = time.milliseconds(duration);
  } catch (error) {
    throw new TypeError(`${option}: ${Object(error).message}`);
  }
  if (length < 100) throw new RangeError(`${option} must be at least 100ms, not ${inspect(duration)}`);
  return Math.round(length);
}

/**
 * Returns the length of a hold in milliseconds. A time in the past gives zero.
 * @param {time.Duration | Date} duration
 * @param {Date} now
 */
function lengthOf(duration, now) {
  const isTime = duration instanceof Date && !Number.isNaN(duration.getTime());
  return time.milliseconds(isTime ? `${Math.max(0, duration.getTime() - now.getTime())}ms` : duration);
}

/**
 * Refuses a lock that could keep a pump running.
 * @param {Group} group
 * @param {Value} value
 * @param {unknown} lock
 */
function checkLock({ name, rest }, value, lock = false) {
  if (typeof lock !== "boolean") throw new TypeError(`lock must be a boolean, not ${inspect(lock).slice(0, 80)}`);
  if (lock && rest !== null && !same(value, rest)) {
    throw new TypeError(`a lock on ${name} must be at its rest ${inspect(rest)}, not at ${inspect(value).slice(0, 80)}`);
  }
  return lock;
}

/** @param {unknown} ctx */
function checkContext(ctx) {
  if (ctx instanceof Effects) return ctx;
  throw new TypeError("the first argument of hold and release is the ctx of a handler or a workflow");
}
