// The effects that handlers and workflows have in common.

import * as json from "../base/json.js";
import { MAX_EFFECTS, MAX_REPLY, exceeded, leastSize, tooLarge } from "../base/limits.js";
import * as time from "../base/time.js";
import { checkOptions, checkText } from "../values/validators.js";
import { ValueRules } from "./rules.js";

/** @typedef {{ agent: string, type?: string }} Receiver An answer has no type. */

// A command whose ID has this prefix expects an answer, which is a command of one of these types.
export const ASK_PREFIX = "ask:";
export const ANSWER = "reply";
export const FAILED_ANSWER = "reply.failure";

// The command that cancels the workflow which a question has started, and the node's answer if none will follow.
export const CANCEL_ASK = "postrider.ask.cancel";
export const CANCEL_ANSWER = "reply.cancel";

/** Collects the fields of one step's reply. While it is disabled, it discards them. */
export class Reply {
  /** @type {json.Fields} */
  fields = {};
  enabled = true;
  /** The number of effects that the node accepts. */
  limit = MAX_EFFECTS;
  #bytes = 0;

  constructor(rules = new ValueRules(new Map())) {
    this.rules = rules;
  }

  /**
   * Returns the data and the types of a command.
   * @param {unknown} value
   * @param {Receiver} receiver
   * @returns {{ data: unknown, types?: json.Fields }}
   */
  pack(value, receiver) {
    const data = json.encode(value, "typed");
    const notes = this.rules.commandNotes({ data, notes: this.rules.notes(value) }, receiver, this.enabled);
    return notes ? { data, types: { js: notes } } : { data };
  }

  clear() {
    this.fields = {};
    this.#bytes = 0;
  }

  /**
   * Stops a loop at the node's limits. The reply then stays beyond them, so catching the error hides nothing.
   * @param {string} field
   * @param {unknown} item
   */
  add(field, item) {
    if (!this.enabled) return;
    if (this.#excess) throw exceeded(this.#excess);

    (this.fields[field] ??= []).push(item);
    this.#bytes += leastSize(item);
    if (this.#bytes > MAX_REPLY) throw exceeded(this.#excess);
  }

  get #excess() {
    if (this.#bytes > MAX_REPLY) return tooLarge("the step's reply", MAX_REPLY);

    const { events = [], commands = [], messages = [], calls = [], cancel = [] } = this.fields;
    const count = Math.max(events.length + commands.length + messages.length + calls.length, cancel.length);
    return count > this.limit ? `the step has more than ${this.limit} effects; spread them over several steps` : "";
  }

  /**
   * @param {string} type
   * @param {unknown} data
   */
  emit(type, data) {
    this.add("events", { type, data });
  }

  /**
   * Cancels a command, also one of this reply: the node applies cancellations before commands.
   * @param {string} id
   */
  cancel(id) {
    if (!this.enabled) return;
    this.fields.commands &&= this.fields.commands.filter((/** @type {json.Fields} */ command) => command.id !== id);
    if (!this.fields.cancel?.includes(id)) this.add("cancel", id);
  }

  /** Returns the fields of emit, publish and send. Unlike the others, they leave nothing to wait for. */
  sent() {
    if (this.#excess) return {};

    const { events, messages } = this.fields;
    const commands = this.fields.commands?.filter((/** @type {json.Fields} */ c) => !c.id && !c.reply_to);
    return json.withoutEmpty({ events, messages, commands });
  }

  /**
   * @param {json.Fields | undefined} asker
   * @param {string} type
   * @param {unknown} data
   * @param {json.Fields} [types]
   */
  answer(asker, type, data, types) {
    if (!asker) return;
    this.add("commands", {
      agent: `${asker.agent}@${asker.node}`,
      run: asker.run,
      reply_to: asker.id,
      type,
      data,
      types,
    });
  }
}

/**
 * Returns the sender of an input if it waits for an answer.
 * @param {json.Fields} input
 * @returns {json.Fields | undefined}
 */
export function askerOf(input) {
  return input.from?.id?.startsWith(ASK_PREFIX) ? input.from : undefined;
}

/**
 * @param {string} agent
 * @param {string} run
 * @param {string} type
 * @param {unknown} data
 * @param {Reply} reply
 * @returns {json.Fields}
 */
export function command(agent, run, type, data, reply) {
  return {
    agent: checkText("agent", agent),
    run: checkText("run", run),
    type: checkText("type", type),
    ...reply.pack(data, { agent, type }),
  };
}

/**
 * A string or a Uint8Array is sent as it is, and any other payload as JSON.
 * @param {string} topic
 * @param {unknown} payload
 * @returns {json.Fields}
 */
export function messageOf(topic, payload) {
  const form = payload instanceof Uint8Array ? "base64" : typeof payload === "string" ? "text" : "data";
  return { topic, [form]: json.encode(payload) };
}

/**
 * An item for a field of the reply. A workflow also records the action and its arguments in its journal.
 * @typedef {{ field: string, item: json.Fields, action?: string, args?: unknown }} Effect
 */

/**
 * The step behind a ctx.
 * @typedef {object} Backend
 * @property {Reply} reply
 * @property {() => string} now
 * @property {(build: () => Effect) => void} act
 * @property {(release: () => Effect, lock: boolean) => void} [noteHold] Only in a workflow, as are the next two.
 * @property {(run: string) => void} [noteRelease]
 * @property {(build: () => [question: json.Fields, timeout?: time.Duration | Date]) => Promise<any>} [follow]
 */

/** @type {(ctx: Effects) => Backend} Gives the SDK's other modules access without a public member of ctx. */
export let backendOf;

/** What a step can do. The node commits the effects together with the state, and then carries them out. */
export class Effects {
  #step;

  static {
    backendOf = (ctx) => ctx.#step;
  }

  /**
   * @param {json.Fields} request
   * @param {Backend} step
   */
  constructor(request, step) {
    this.#step = step;
    /** @readonly @type {string} */
    this.tenant = request.tenant;
    /** @readonly @type {string} */
    this.agent = request.agent;
    /** @readonly @type {string} */
    this.runName = request.run;
    /** @readonly @type {string} The text from which the run's name was derived, such as "Living Room", or else that name. */
    this.originalName = request.original_name ?? request.run;
  }

  /** The time of the step that runs this line first. Unlike the clock, it is the same in a replay, and virtual in a Sim. */
  get now() {
    return new Date(this.#step.now());
  }

  /**
   * Publishes an event for consumers.
   * @param {string} type
   * @param {unknown} [data]
   * @param {{ subject?: string }} [options]
   */
  emit(type, data, options = {}) {
    this.#step.act(() => {
      const { subject } = checkOptions("ctx.emit", options, ["subject"]);
      if (checkText("type", type).startsWith("postrider.")) {
        throw new TypeError(`the event type ${type} is reserved for the runtime`);
      }
      return { field: "events", item: { type, data: json.encode(data), subject } };
    });
  }

  /**
   * Publishes an MQTT message. A string or a Uint8Array is sent as it is, and any other payload as JSON.
   * @param {string} topic
   * @param {unknown} payload
   * @param {{ retain?: boolean, expiresIn?: time.Duration, uplink?: boolean }} [options]
   */
  publish(topic, payload, options = {}) {
    this.#step.act(() => {
      const { retain, expiresIn, uplink } = checkOptions("ctx.publish", options, ["retain", "expiresIn", "uplink"]);
      if (/[+#]|^\$/.test(checkText("topic", topic))) {
        throw new TypeError(`cannot publish to ${topic}, because it has a wildcard or starts with $`);
      }

      const item = messageOf(topic, payload);
      if (retain) item.retain = true;
      if (uplink) item.uplink = true;
      if (expiresIn != null) item.expires_in = time.expiry(expiresIn);
      return { field: "messages", item, action: `publish ${topic}`, args: payload };
    });
  }

  /**
   * Sends an input to a run of an agent, which is NAME or NAME@NODE. It does not wait for an answer.
   * @param {string} agent
   * @param {string} run
   * @param {string} type
   * @param {unknown} [data]
   * @param {{ delay?: time.Duration | Date, expiresIn?: time.Duration }} [options]
   */
  send(agent, run, type, data, options = {}) {
    this.#step.act(() => {
      const { delay, expiresIn } = checkOptions("ctx.send", options, ["delay", "expiresIn"]);
      const item = command(agent, run, type, data, this.#step.reply);
      if (delay != null) Object.assign(item, time.due(delay));
      if (expiresIn != null) item.expires_in = time.expiry(expiresIn);
      return { field: "commands", item, action: `send ${agent} ${type}`, args: [run, data] };
    });
  }
}
