// A device that a Sim plays.

import { inspect } from "node:util";
import { messageOf } from "../agents/effects.js";
import { DeviceAgent } from "../devices/agent.js";
import { checkValue, same, topicOf } from "../devices/driver.js";
import { payloadOf } from "./refusals.js";

/** @import { Value } from "../devices/driver.js" */
/** @import { SimNode } from "./node.js" */

/**
 * @typedef {object} PlayOptions
 * @property {Value} [value] The value with which the device begins, by default its rest.
 * @property {(value: any) => unknown} [reports] The inverse of a function for reads.
 */

/**
 * A device that answers its commands. A deploy does not change its topics or its reports.
 * @typedef {{
 *   readonly value: Value,
 *   set(value: Value): Promise<void>,
 *   offline(): Promise<void>,
 *   online(): Promise<void>,
 * }} PlayedDevice
 */

/** The device behind a PlayedDevice, whose methods are actions of the Sim. */
export class Player {
  #node;
  #name;
  #label;
  #declared;
  #reports;
  #online = false;

  /**
   * @param {SimNode} node
   * @param {string} devices
   * @param {string} name
   * @param {PlayOptions} options
   */
  constructor(node, devices, name, { value, reports }) {
    const agent = node.program.agents.get(devices);
    const declared = agent instanceof DeviceAgent ? agent.describe() : { names: [] };
    if (!declared.names.includes(name)) {
      throw new TypeError(`the app has no device ${inspect(devices)}, ${inspect(name)}; name one as in play("valve", "2")`);
    }

    const label = `${devices} ${name}`;
    if (declared.tool) throw new TypeError(`the tool ${declared.tool} is the device ${label}; give it a fake instead`);
    if (declared.reads && !reports) {
      throw new TypeError(`${label} has a function for reads, so it needs its inverse as reports`);
    }
    const initial = value ?? declared.rest;
    if (initial === null) throw new TypeError(`${label} has no rest, so it needs a value to begin with`);

    this.#node = node;
    this.#name = name;
    this.#label = label;
    this.#declared = declared;
    this.#reports = reports;
    this.value = checkValue("the value", initial);
  }

  /** @param {Value} value */
  set(value) {
    this.value = checkValue("the value", value);
    this.#report();
  }

  /** @param {boolean} online */
  setOnline(online) {
    this.#online = online;
    this.#report();
  }

  /**
   * Takes a message of the device's run, whose state has the commanded value.
   * @param {string} topic
   * @param {Value} wanted
   */
  receive(topic, wanted) {
    if (!this.#online || topic !== topicOf(this.#declared.command, this.#name)) return;

    const isSilent = this.#declared.report_on_change && same(wanted, this.value);
    this.value = wanted;
    if (!isSilent) this.#report();
  }

  #report() {
    if (!this.#online) return;

    const { report: template, field } = this.#declared;
    const topic = topicOf(template, this.#name);
    const report = this.#reports ? this.#reports(this.value) : this.#word();
    this.#node.publish(topic, payloadOf(messageOf(topic, field ? { [field]: report } : report)));
  }

  /** Returns the first key of reads that means the value, or else the value. */
  #word() {
    /** @type {[Value | null, Value | null][]} */
    const words = this.#declared.words ?? [];
    const found = words.find(([word, meaning]) => word !== null && same(meaning, this.value));
    if (found) return found[0];

    if (words.some(([word]) => same(word, this.value))) {
      throw new TypeError(`with its reads, no report of ${this.#label} means ${inspect(this.value)}`);
    }
    return this.value;
  }
}
