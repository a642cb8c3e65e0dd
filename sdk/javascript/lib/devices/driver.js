// How a group of devices is commanded, and how its reports are read.

import { inspect, types } from "node:util";
import { messageOf } from "../agents/effects.js";
import * as json from "../base/json.js";

/** @import { Answer } from "../agents/handler.js" */
/** @import { Tools } from "../agents/tool.js" */

/** @typedef {string | number | bigint | boolean} Value */
/** @typedef {Value | null | undefined} Meaning */

/**
 * @typedef {object} DriverOptions
 * @property {string | ((device: any, value: any) => unknown)} command A topic, in which {} stands for a device's name,
 *   or an idempotent tool that takes the name and the value.
 * @property {string | null} [report] The topic on which a device reports its value. It is optional with a tool.
 * @property {string | null} [field] Names the value's member in JSON payloads.
 * @property {Record<string, Meaning> | ReadonlyMap<Value, Meaning> | ((report: any) => Meaning) | null} [reads]
 *   Translates reports, as in { CLOSED: "CLOSE" }. null or undefined ignores a report.
 * @property {((value: any, secondsLeft: number) => Answer) | null} [payload] Builds a command, so that the device can
 *   end a hold by itself.
 */

const MAX_VALUE = 1024; // characters

const LITERAL = /^(true|false|-?(0|[1-9][0-9]{0,14})(\.[0-9]+)?)$/;

export class Driver {
  /** @param {DriverOptions} options */
  constructor({ command, report = null, field = null, reads = null, payload = null }) {
    this.command = command;
    this.report = report;
    this.field = field;
    this.reads = reads;
    this.payload = payload;
  }

  /**
   * @param {string[]} names
   * @param {Tools} tools
   */
  check(names, tools) {
    this.#checkFormat();

    const reports = new Set(this.report === null ? [] : topicsOf("report", this.report, names));
    if (typeof this.command === "function") {
      const { name, options } = tools.find(this.command);
      if (options.idempotent && !options.approve) return;
      throw new TypeError(`the tool ${name} is repeated, so it must be idempotent and need no approval`);
    }

    const shared = topicsOf("command", this.command, names).find((topic) => reports.has(topic));
    if (shared) throw new TypeError(`command and report are both ${shared}, so a command would confirm itself`);
    if (this.report === null) {
      throw new TypeError("a command on a topic needs report, the topic on which the device confirms it");
    }
  }

  /**
   * Returns the driver's members of the declaration. The node needs no request for a table.
   * @param {Tools} tools
   * @returns {json.Fields}
   */
  describe(tools) {
    const { command, report, field, reads, payload } = this;
    return {
      ...(typeof command === "string" ? { command } : { tool: tools.find(command).name }),
      report: report ?? undefined,
      field: field ?? undefined,
      words: this.#words(),
      reads: typeof reads === "function",
      payload: payload !== null,
    };
  }

  /**
   * Returns a reply whose one message or call is a command. The node chooses the message's topic.
   * @param {{ device: string, value: Value, seconds: number }} wanted
   * @param {Tools} tools
   * @returns {json.Fields}
   */
  encode({ device, value, seconds }, tools) {
    const payload = this.payload === null ? value : refusePromise("payload", this.payload(value, seconds));
    if (payload == null) throw new TypeError(`payload returned nothing for ${inspect(value)}`);
    if (typeof this.command === "string") return { messages: [messageOf("command", payload)] };

    const request = tools.request(this.command, [device, payload]);
    return { calls: [{ tool: request.name, args: tools.pack(request) }] };
  }

  /**
   * Returns the meaning of a report according to the function reads, or null to ignore it.
   * @param {unknown} report
   */
  read(report) {
    const { reads } = this;
    const meaning = typeof reads === "function" ? refusePromise("reads", reads(report)) : report;
    return meaning == null ? null : checkValue("the result of reads", meaning);
  }

  #checkFormat() {
    const { field, reads, payload } = this;
    if (field !== null && !(typeof field === "string" && field)) {
      throw new TypeError(`field must name a member of a JSON payload, not ${inspect(field)}`);
    }

    const isTable = types.isMap(reads) || Object.prototype.toString.call(reads) === "[object Object]";
    if (reads !== null && !isTable && typeof reads !== "function") {
      throw new TypeError('reads must be a function, a Map or an object, such as { CLOSED: "CLOSE" }');
    }
    if (payload !== null && typeof payload !== "function") {
      throw new TypeError("payload must be a function of the value and the seconds that are left");
    }

    for (const [option, fn] of Object.entries({ reads, payload })) {
      if (types.isAsyncFunction(fn)) throw asyncOption(option);
    }
    this.#words();
  }

  /** Returns the entries of a table. */
  #words() {
    const { reads } = this;
    if (reads === null || typeof reads === "function") return undefined;

    return (types.isMap(reads) ? [...reads] : Object.entries(reads)).map(([word, meaning]) => {
      return [json.storable(word) ?? null, meaning == null ? null : checkValue("a value of reads", meaning)];
    });
  }
}

/**
 * @param {string} what
 * @param {unknown} value
 * @returns {Value}
 */
export function checkValue(what, value) {
  const plain = value instanceof Uint8Array ? null : json.storable(value);
  if (typeof plain === "boolean") return plain;
  if (typeof plain === "number" && Math.abs(plain) < 2 ** 53) return plain;
  if (typeof plain === "string" && plain && [...plain].length <= MAX_VALUE) return plain;

  const given = inspect(value, { breakLength: Infinity }).slice(0, 80);
  throw new TypeError(`${what} must be a number below 2^53, a boolean or 1 to ${MAX_VALUE} characters, not ${given}`);
}

/**
 * Compares values as payloads, which do not tell the number 1 from the text 1.
 * @param {unknown} first
 * @param {unknown} second
 */
export function same(first, second) {
  return parse(first) === parse(second);
}

/**
 * @param {string} template
 * @param {string} device
 */
export function topicOf(template, device) {
  return template.split("{}").join(device); // replaceAll would interpret a $ in the name
}

/**
 * @param {string} option
 * @param {unknown} template
 * @param {string[]} names
 */
function topicsOf(option, template, names) {
  if (typeof template !== "string" || !template) {
    throw new TypeError(`${option} must be a topic such as "valves/{}/state", not ${inspect(template)}`);
  }
  if (names.length > 1 && !template.includes("{}")) {
    throw new TypeError(`${option} needs {} in place of the device's name, as in valves/{}/state`);
  }

  const topics = names.map((name) => topicOf(template, name));
  const invalid = topics.find((topic) => /^\$|[+#{}\p{Cc}]/u.test(topic));
  if (!invalid) return topics;
  throw new TypeError(`${option} gives the invalid topic ${inspect(invalid)}; write {} for the device's name`);
}

/** @param {unknown} value */
function parse(value) {
  return typeof value === "string" && LITERAL.test(value) ? JSON.parse(value) : value;
}

/**
 * @param {string} option
 * @param {any} result
 */
function refusePromise(option, result) {
  if (typeof result?.then === "function") throw asyncOption(option);
  return result;
}

/** @param {string} option */
function asyncOption(option) {
  return new TypeError(`${option} must not be async or return a promise, because a device's step cannot wait`);
}
