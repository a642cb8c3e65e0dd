// The agent of app.devices. The node runs its rules, so it only declares them, and answers for the app's functions.

import { inspect } from "node:util";
import { CONNECTED, HandlerAgent } from "../agents/handler.js";
import { Broken } from "../base/errors.js";
import { topicOf } from "./driver.js";

/** @import { Rule, Subscription } from "../agents/subscription.js" */
/** @import { Tools } from "../agents/tool.js" */
/** @import { Fields } from "../base/json.js" */
/** @import { Group } from "./devices.js" */
/** @import { Value } from "./driver.js" */

const READS = "postrider.device.reads";
const PAYLOAD = "postrider.device.payload";

const NOTICES = ["device.unconfirmed", "device.confirmed", "device.cut_off", "device.by_hand", "device.hold_missed"];

export class DeviceAgent {
  kind = "handler";
  pure = true;
  unattended = true;
  #group;
  #tools;

  /**
   * @param {Group} group
   * @param {Tools} tools
   */
  constructor(group, tools) {
    this.name = group.name;
    this.#group = group;
    this.#tools = tools;

    const { driver, devices, rest, byHandMs, reportOnChange } = group;
    driver.check([...devices], tools);
    const needsReports = rest === null || byHandMs > 0 || reportOnChange;
    if (driver.report === null && needsReports) {
      throw new TypeError("without report, a device needs rest, and cannot have byHand or reportOnChange");
    }
  }

  /**
   * Returns the member devices of the agent's declaration. It also tries the command for rest. An agent process does not, or a
   * faulty function would stop the whole app.
   * @returns {Fields}
   */
  describe() {
    const group = this.#group;
    if (group.rest !== null) for (const device of group.devices) this.#checkCommand(device, group.rest);

    return {
      names: [...group.devices],
      ...group.driver.describe(this.#tools),
      rest: group.rest,
      by_hand_ms: group.byHandMs,
      retry_ms: group.retryMs,
      travel_ms: group.travelMs,
      tolerance: group.tolerance,
      report_on_change: group.reportOnChange,
      cut_off: group.cutOff,
      notify: group.notify ?? undefined,
      notified: this.#notified(),
    };
  }

  /** @returns {Subscription[]} */
  subscriptions() {
    const { name, devices, driver, rest, reportOnChange } = this.#group;
    const { report } = driver;
    if (report === null) return [];

    const retained = rest === null || reportOnChange;
    return [...devices].map((device) => {
      return { filter: topicOf(report, device), agent: name, run: runOf(name, device), retained };
    });
  }

  /**
   * Names each run for the connect input, because a restored backup or a new card may lack it.
   * @param {string} kind
   * @returns {Rule[]}
   */
  rules(kind) {
    if (kind !== "connect") return [];
    return [...this.#group.devices].map((device) => ({ rule: CONNECTED, run: runOf(this.name, device) }));
  }

  /** @param {string} run Its original name. */
  declares(run) {
    const prefix = runOf(this.name, "");
    return run.startsWith(prefix) && this.#group.devices.has(run.slice(prefix.length));
  }

  /** @returns {Fields[]} */
  inputs() {
    return []; // they come from Devices
  }

  results() {
    return ["*"];
  }

  /** The rules have no validator, so a command needs no notes for them. */
  readerOf() {
    return {};
  }

  /** Checks what the program may define after the devices. */
  check() {
    if (this.#group.notify !== null && this.#notified().length === 0) {
      throw new TypeError(`notify must name an agent of the app that handles one of ${NOTICES.join(", ")}`);
    }
  }

  /**
   * @param {Fields} request
   * @returns {Fields}
   */
  step({ input }) {
    const { driver } = this.#group;
    if (input?.type === READS) return { state: driver.read(input.data) };
    if (input?.type === PAYLOAD) return driver.encode(input.data, this.#tools);

    throw new Broken(`the devices ${this.name} need a node that runs their rules, which is Postrider 0.7.0 or later`);
  }

  /** Returns the notices that the agent of notify handles. */
  #notified() {
    const receiver = this.#tools.agents.get(this.#group.notify ?? "");
    return receiver instanceof HandlerAgent ? NOTICES.filter((type) => receiver.readerOf(type)) : [];
  }

  /**
   * Keeps an app from starting if it could switch a device on, but not off.
   * @param {string} device
   * @param {Value} rest
   */
  #checkCommand(device, rest) {
    try {
      this.#group.driver.encode({ device, value: rest, seconds: 0 }, this.#tools);
    } catch (cause) {
      const reason = cause instanceof Error ? cause.message : inspect(cause);
      throw new TypeError(`cannot command ${this.name} ${device} to ${inspect(rest)}: ${reason}`, { cause });
    }
  }
}

/**
 * @param {string} group
 * @param {string} device
 */
export function runOf(group, device) {
  return `${group}-${device}`;
}
