// The result of app.devices, and its agent, which keeps each device in its desired state.

import { inspect } from "node:util";
import { Effects, backendOf } from "../agents/effects.js";
import { HandlerAgent } from "../agents/handler.js";
import { checkName } from "../agents/tool.js";
import * as json from "../base/json.js";
import { MAX_ORIGINAL_NAME } from "../base/names.js";
import * as time from "../base/time.js";
import { checkOptions, checkText } from "../values/validators.js";
import { Driver, checkValue, topicOf } from "./driver.js";
import { Inputs, TYPES } from "./inputs.js";
import { DeviceState, checkLock, omitUnset, runOf } from "./state.js";
import { NOTICES, Step, addSeconds, durationOf } from "./step.js";

/** @import { Context, Linter } from "../agents/handler.js" */
/** @import { Tools } from "../agents/tool.js" */
/** @import { Workflow } from "../workflow/context.js" */
/** @import { DriverOptions, Value } from "./driver.js" */
/** @import { Group } from "./state.js" */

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
      const seconds = secondsOf(duration, ctx.now);
      const until = addSeconds(backend.now(), seconds);
      const data = { value: checkValue("the value", value), duration: durationOf(seconds), until };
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
    backendOf(checkContext(ctx)).act(() => this.#command(ctx, device, "release"));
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

    const item = { agent: name, run: runOf(this.#group, device), type, data };
    return { field: "commands", item, action: `send ${name} ${type}`, args: [device] };
  }
}

export class DeviceAgent extends HandlerAgent {
  #group;
  #tools;

  /**
   * @param {Group} group
   * @param {Tools} tools
   * @param {Linter} ignored
   */
  constructor(group, tools, ignored) {
    super(group.name, { state: { ...new DeviceState() }, pure: true, unattended: true }, tools, ignored);
    this.#group = group;
    this.#tools = tools;

    const { driver, devices, rest, byHand, reportOnChange } = group;
    driver.check([...devices], tools);
    if (driver.report === null && (rest === null || byHand || reportOnChange)) {
      throw new TypeError("without report, a device needs rest, and cannot have byHand or reportOnChange");
    }

    /** @type {(state: DeviceState, ctx: Context) => void} */
    const take = (state, ctx) => new Inputs(new Step(group, state, ctx)).take(ctx.input);
    const on = (/** @type {unknown} */ trigger) => this.add(trigger, undefined, take);
    for (const type of [...TYPES, "postrider.call.result"]) on(type);

    // By name, because a restored backup or a new card may lack the run.
    const retained = rest === null || reportOnChange;
    for (const device of devices) {
      const run = runOf(group, device);
      on({ connect: true, run });
      if (driver.report !== null) on({ topic: topicOf(driver.report, device), run, retained });
    }
  }

  /**
   * @param {json.Fields} request
   * @returns {json.Fields}
   */
  step(request) {
    const reply = super.step(request);
    if (reply.state) omitUnset(reply.state);
    return { ...reply, cancellable: true }; // a cancellation ends the holds, and the run continues
  }

  /** Tells the node what an operator may do, and which part of a report is read. Null stands for any part. */
  describe() {
    const { driver, rest } = this.#group;
    return { rest, field: driver.field ?? (typeof driver.reads === "function" ? null : ""), lock: true };
  }

  /** @returns {json.Fields[]} */
  inputs() {
    return []; // they come from Devices
  }

  /** Also checks what the program may define after the devices. */
  check() {
    super.check();

    const { notify, devices, rest } = this.#group;
    const [types, receiver] = [Object.keys(NOTICES), this.#tools.agents.get(notify ?? "")];
    if (notify !== null && !(receiver?.kind === "handler" && types.some((type) => receiver.readerOf(type)))) {
      throw new TypeError(`notify must name an agent of the app that handles one of ${types.join(", ")}`);
    }

    if (rest !== null) for (const device of devices) this.#checkCommand(device, rest);
  }

  /**
   * Keeps an app from starting if it could switch a device on, but not off.
   * @param {string} device
   * @param {Value} rest
   */
  #checkCommand(device, rest) {
    const [{ driver }, tools] = [this.#group, this.#tools];
    try {
      const payload = driver.encode(rest, 0);
      if (typeof driver.command === "string") json.encode(payload);
      else tools.pack(tools.request(driver.command, [device, payload]));
    } catch (cause) {
      const reason = cause instanceof Error ? cause.message : inspect(cause);
      throw new TypeError(`cannot command ${this.name} ${device} to ${inspect(rest)}: ${reason}`, { cause });
    }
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
    byHand: byHand == null ? null : readSeconds("byHand", byHand),
    retry: readSeconds("retry", retry),
    notify,
    reportOnChange: readFlag("reportOnChange", reportOnChange),
    tolerance: tolerance == null ? 0 : readTolerance(tolerance),
    travel: travel == null ? 0 : readSeconds("travel", travel),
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
    if (/[{}\p{Cc}]/u.test(name) || Buffer.byteLength(`${group}-${name}`) > MAX_ORIGINAL_NAME) {
      throw new TypeError(`the device name ${inspect(name)} is too long, or has braces or control characters`);
    }
  }
  return new Set(unique);
}

/**
 * @param {string} option
 * @param {time.Duration} duration
 */
function readSeconds(option, duration) {
  let seconds;
  try {
    seconds = time.milliseconds(duration) / 1000;
  } catch (error) {
    throw new TypeError(`${option}: ${Object(error).message}`);
  }
  if (seconds < 0.1) throw new RangeError(`${option} must be at least 100ms, not ${inspect(duration)}`);
  return seconds;
}

/**
 * Returns the length of a hold. A time in the past gives zero.
 * @param {time.Duration | Date} duration
 * @param {Date} now
 */
function secondsOf(duration, now) {
  const isTime = duration instanceof Date && !Number.isNaN(duration.getTime());
  return time.milliseconds(isTime ? `${Math.max(0, duration.getTime() - now.getTime())}ms` : duration) / 1000;
}

/** @param {unknown} ctx */
function checkContext(ctx) {
  if (ctx instanceof Effects) return ctx;
  throw new TypeError("the first argument of hold and release is the ctx of a handler or a workflow");
}
