// Agents with handlers: each input takes one step in one function, which may change the run's state.

import { Broken, Failure, Refused, Stuck, failureText, log, summary } from "../base/errors.js";
import * as json from "../base/json.js";
import { isJournal } from "../base/limits.js";
import { location } from "../base/stack.js";
import * as time from "../base/time.js";
import { FilterIndex, checkFilter, overlap } from "../base/topics.js";
import { warn } from "../base/warnings.js";
import * as failure from "../values/failure.js";
import { detach, notesIn } from "../values/notes.js";
import { readPayload } from "../values/payload.js";
import { Changed, Invalid, checkOptions, checkText, isValidator, optionalValidator } from "../values/validators.js";
import { Reading } from "../values/values.js";
import { ANSWER, Effects, FAILED_ANSWER, Reply, askerOf } from "./effects.js";
import { State, checkReturned } from "./state.js";
import { OPTIONS, readOptions } from "./subscription.js";

/** @import { Validator } from "../values/validators.js" */
/** @import { Options, Rule, Subscription } from "./subscription.js" */
/** @import { AnyFunction, CallArguments, Tools } from "./tool.js" */

const CALL_RESULT = "postrider.call.result";
export const CONNECTED = "mqtt.connected";
export const EVERY_RUN = "*";

/**
 * The inputs of a handler. A string is an input's type or a timer's name, or an MQTT filter if it contains a slash. topic is
 * always a filter. schedule is a cron expression or an interval. connect gives an input at start-up and after each new
 * connection to the devices' broker.
 *
 * Messages, ticks and connect inputs go to the run that is named like the agent, unless run names another. For a
 * filter, {1} in run stands for level 1 of the topic, counted from 0. For connect, "*" means every existing run.
 *
 * maxAge skips a message that has waited for longer, and latest skips one if a newer message on its topic is waiting.
 * retained: true marks a state: the handler gets the broker's retained value after every connection. Otherwise the
 * topic carries events, and a value that the broker had retained is ignored.
 * @typedef {string | { topic: string, run?: string, maxAge?: time.Duration, latest?: boolean, retained?: boolean } |
 *   { schedule: string, run?: string } | { connect: true, run?: string }} Trigger
 */

/**
 * The outcome of a call that a handler has requested. Only an unattended agent gets uncertain: the tool may have acted.
 * code and data are those of the tool's Failure.
 * @template [T=any]
 * @typedef {{ id: string, tool: string, error: string, code?: any, data?: any } & (
 *   { ok: true, status: "ok", result: T } |
 *   { ok: false, status: "error" | "rejected" | "cancelled" | "expired" | "uncertain", result: null })} Result
 */

/**
 * What a handler may return, which is anything but a promise.
 * @typedef {void | null | string | number | bigint | boolean | (object & { then?: undefined })} Answer
 */

/** @typedef {{ kind: string, key: any, run: string, options?: Options, validator?: Validator, fn: AnyFunction }} Handler */

/**
 * Warns about declarations that would have no effect.
 * @typedef {object} Linter
 * @property {(text: string) => void} add
 * @property {(what: string, fn: unknown, surplus: number) => void} declaration
 * @property {(agent: string, handler: Handler, earlier: Handler[]) => void} handler
 * @property {(agent: string, declared: unknown) => void} state
 */

/** What a handler can do in its step. */
export class Context extends Effects {
  #reply;
  #tools;

  /**
   * @param {json.Fields} request
   * @param {Reply} reply
   * @param {Tools} tools
   */
  constructor(request, reply, tools) {
    super(request, {
      reply,
      now: () => request.now,
      act: (build) => {
        const { field, item } = build();
        this.#open().add(field, item);
      },
    });
    this.#reply = reply;
    this.#tools = tools;

    /** @readonly @type {json.Fields} The input as the agent protocol describes it. */
    this.input = request.input;
    /** @readonly @type {string} The topic of a plain MQTT message, and otherwise empty. */
    this.topic = isMessage(request.input) ? request.input.data.topic : "";
    /** @readonly @type {number} Milliseconds since a timer or a tick was due, or any other input arrived at the node. */
    this.late = request.late_ms ?? 0;
  }

  /**
   * Sends this run an input of the type name, after a duration or at a time. It replaces the timer of that name.
   * @param {string} name
   * @param {time.Duration | Date} when
   * @param {unknown} [data]
   * @param {never[]} surplus
   */
  timer(name, when, data, ...surplus) {
    if (surplus.length > 0)
      warn("ctx.timer ignores its fourth argument; to repeat a timer, set it again in its handler");
    const packed = this.#reply.pack(data, { agent: this.agent, type: name });
    const timer = { type: checkText("name", name), id: name, ...packed, ...time.due(when) };
    if (timer.in === "0ms") timer.in = "1ms"; // zero makes an ordinary command, whose ID no later timer could use
    this.cancel(name);
    this.#reply.add("commands", timer);
  }

  /**
   * Cancels the timer of that name, if there is one.
   * @param {string} name
   */
  cancel(name) {
    this.#open().cancel(checkText("name", name));
  }

  /**
   * Requests a call. The handler for { result: tool } gets its outcome.
   * @template {AnyFunction | string} T
   * @param {T} tool
   * @param {CallArguments<T>} args
   */
  call(tool, ...args) {
    this.with({}).call(tool, ...args);
  }

  /**
   * Returns call with options. A call that has not started within timeout expires. A run's calls are performed in
   * order, but a parallel call neither waits for others nor delays them.
   * @param {{ timeout?: time.Duration, parallel?: boolean }} options
   * @returns {Pick<Context, "call">}
   */
  with(options) {
    const { timeout, parallel = false } = checkOptions("ctx.call", options, ["timeout", "parallel"]);
    if (typeof parallel !== "boolean") throw new TypeError("the option parallel must be true or false");

    return {
      call: (target, ...positional) => {
        const request = this.#tools.request(target, positional);
        const call = {
          tool: request.name,
          args: this.#tools.pack(request),
          expires_in: timeout == null ? undefined : time.expiry(timeout),
          parallel: parallel || undefined,
        };
        this.#open().add("calls", call);
      },
    };
  }

  /**
   * Ends the run after this step. The run must have no unfinished call.
   * @param {never[]} surplus
   */
  done(...surplus) {
    if (surplus.length > 0) warn("ctx.done ignores its argument; publish a result with ctx.emit");
    if (this.#open().enabled) this.#reply.fields.next = "done";
  }

  #open() {
    if (!this.#reply.enabled) {
      log(`${location(new Error()) ?? "a handler"} uses ctx after its step has ended, which has no effect`);
    }
    return this.#reply;
  }
}

/**
 * An agent whose runs each have a state of the type S.
 * @template S
 */
export class Agent {
  #agent;

  /** @param {HandlerAgent} agent */
  constructor(agent) {
    this.#agent = agent;
  }

  /**
   * Adds a handler for validated data. It changes the state in place, and its return value answers an ask.
   * @template T
   * @overload
   * @param {Trigger | Trigger[]} trigger
   * @param {Validator<T>} validator
   * @param {(state: S, ctx: Context, data: T) => Answer} handler
   * @returns {Agent<S>}
   */
  /**
   * Adds a handler. It changes the state in place, and its return value answers an ask.
   * @overload
   * @param {Trigger | Trigger[]} trigger
   * @param {(state: S, ctx: Context, data: any) => Answer} handler
   * @returns {Agent<S>}
   */
  /**
   * Adds a handler for the outcomes of a tool's calls.
   * @template {AnyFunction | string} F
   * @overload
   * @param {{ result: F }} trigger
   * @param {(
   *   state: S, ctx: Context, outcome: Result<F extends AnyFunction ? json.Stored<Awaited<ReturnType<F>>> : any>
   * ) => Answer} handler
   * @returns {Agent<S>}
   */
  /**
   * @param {unknown} trigger
   * @param {any[]} rest
   * @returns {Agent<S>}
   */
  on(trigger, ...rest) {
    const [validator, handler] = rest.length > 1 ? rest : [undefined, rest[0]];
    for (const one of [trigger].flat()) this.#agent.add(one, validator, handler);

    const { ignored, name } = this.#agent;
    ignored.declaration(`a handler of ${name}`, handler, rest.length - 2);
    if ([trigger].flat().length === 0) ignored.add(`a handler of ${name} has no trigger; add one to its list`);
    return this;
  }
}

export class HandlerAgent {
  kind = "handler";
  /** @type {Handler[]} */
  #handlers = [];
  /** @type {FilterIndex<Handler>} */
  #byFilter = new FilterIndex();
  /** @type {Map<string | undefined, Handler>} Keyed by run. */
  #connects = new Map();
  /** @type {Handler[]} */
  #others = [];
  #state;
  #tools;
  #definedAt = location(new Error());

  /**
   * @param {string} name
   * @param {{ state?: unknown, migrate?: (old: any) => unknown, pure?: boolean, unattended?: boolean }} options
   * @param {Tools} tools
   * @param {Linter} ignored
   */
  constructor(name, options, tools, ignored) {
    const known = ["state", "migrate", "pure", "unattended"];
    const { state = {}, migrate, pure = false, unattended } = checkOptions(`the agent ${name}`, options, known);
    for (const [option, value] of Object.entries({ pure, unattended })) {
      if (value !== undefined && typeof value !== "boolean") {
        throw new TypeError(`the option ${option} of the agent ${name} must be true or false`);
      }
    }

    this.name = name;
    this.pure = pure;
    this.unattended = unattended;
    this.#state = new State(name, state, migrate);
    this.#tools = tools;
    this.ignored = ignored;
    ignored.state(name, state);
  }

  /**
   * @param {any} trigger
   * @param {unknown} validator
   * @param {AnyFunction} fn
   */
  add(trigger, validator, fn) {
    if (typeof fn !== "function" || fn.length > 3) {
      throw new TypeError(`a handler of ${this.name} must be a function that takes (state, ctx, data)`);
    }
    if (fn.constructor.name === "AsyncFunction") throw this.#asyncHandler();
    if (!isValidator(validator) && OPTIONS.some((option) => option in Object(validator))) {
      throw new TypeError('maxAge, latest and retained belong in the trigger, as in { topic: "a/b", latest: true }');
    }

    const { run = this.name, ...rest } = readTrigger(trigger);
    const handler = { ...rest, run, validator: optionalValidator("the second argument of on", validator), fn };
    const rivals = this.#rivals(handler);
    for (const earlier of rivals) this.#checkDistinct(earlier, handler);
    this.ignored.handler(this.name, handler, rivals);

    this.#handlers.push(handler);
    if (handler.kind === "topic") this.#byFilter.add(handler.key, handler);
    else if (handler.kind === "connect") this.#connects.set(handler.run, handler);
    else this.#others.push(handler);
  }

  /**
   * Returns the handlers with which a new one may compete for an input.
   * @param {Handler} handler
   * @returns {Handler[]}
   */
  #rivals({ kind, key, run }) {
    if (kind === "topic") return this.#byFilter.overlapping(key);
    if (kind !== "connect") return this.#others;

    const rival = this.#connects.get(run);
    return rival ? [rival] : [];
  }

  /** Throws for a declaration that would make a step fail. */
  check() {
    if (this.#handlers.length === 0) throw new TypeError(`the agent ${this.name} has no handler; add one with on`);
    for (const { kind, key } of this.#handlers) if (kind === "result") this.#toolName(key);
  }

  /**
   * Describes the inputs that a user can send.
   * @returns {json.Fields[]}
   */
  inputs() {
    const typed = this.#handlers.filter(({ kind }) => kind === "type");
    return typed.map(({ key, validator, fn }) => ({ type: key, needs_data: validator !== undefined || fn.length > 2 }));
  }

  /**
   * Returns the agent's schedules or connect triggers, each with its run.
   * @param {string} kind
   * @returns {Rule[]}
   */
  rules(kind) {
    return this.#handlers.filter((handler) => handler.kind === kind).map(({ key, run }) => ({ rule: key, run }));
  }

  /** @returns {Subscription[]} */
  subscriptions() {
    const handlers = this.#handlers.filter(({ kind }) => kind === "topic");
    return handlers.map(({ key, run, options }) => ({ filter: key, agent: this.name, run, ...options }));
  }

  /**
   * Returns the handler for the commands of a type.
   * @param {string} [type]
   */
  readerOf(type) {
    return this.#handlers.find(({ kind, key }) => kind !== "result" && kind !== "connect" && key === type);
  }

  /** @param {string} tool */
  validatesResult(tool) {
    return this.#find({ type: CALL_RESULT, data: { tool } }, [])?.validator !== undefined;
  }

  /** Returns the tools whose results have a handler. "*" stands for all. */
  results() {
    if (this.#handlers.some(({ key }) => key === CALL_RESULT)) return ["*"];
    return this.#handlers.filter(({ kind }) => kind === "result").map(({ key }) => this.#toolName(key));
  }

  /**
   * @param {json.Fields} request
   * @returns {json.Fields}
   */
  step(request) {
    const { input, unattended } = request;
    if (isJournal(request.state)) {
      throw new Broken(`the run's state is the journal of a workflow, but ${this.name} now has handlers`);
    }
    if (request.replay === "check") this.#checkRun(request);
    if (input === null) return {};

    // Code that cannot load the state must not judge the input of an unattended run, which a refusal would use up.
    const { rules } = this.#tools;
    const reply = new Reply(rules);
    let loaded = unattended ? this.#state.loadUnattended(request.state, rules) : undefined;
    if (json.isTooDeep(input)) throw new Refused(json.TOO_DEEP);

    const handler = this.#find(input, [request.run, request.original_name]);
    if (handler === undefined) return this.#unhandled(input, unattended);
    const label = `the handler for ${this.#toolName(handler.key)}`;
    const { fn } = handler;
    const reading = this.#read(handler, input, label, rules);
    if (input.from || reading.notes.length > 0) reading.audit(`${this.name} for ${input.type}`);
    const data = reading.take();

    loaded ??= this.#state.load(request.state, rules);
    const [asker, { state }] = [askerOf(input), loaded];
    try {
      const answer = fn(
        state,
        new Context(request, reply, this.#tools),
        data === null && fn.length < 3 ? undefined : data,
      );
      if (typeof answer?.then === "function") throw this.#asyncHandler();
      checkReturned(`${label} of ${this.name}`, state, answer, Boolean(asker));
      if (asker) {
        const packed = reply.pack(answer, { agent: asker.agent });
        reply.answer(asker, ANSWER, packed.data, packed.types);
      }
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      if (!asker) throw new Refused(failureText(error), { summary: summary(error), cause: error });
      reply.clear();
      reply.answer(asker, FAILED_ANSWER, failure.answer(error));
      return reply.fields;
    } finally {
      reply.enabled = false;
    }

    if (reply.fields.next && reply.fields.calls) {
      const where = `the handler of ${this.name} for ${input.type}`;
      throw new Stuck(`${where} requests a call, so ctx.done belongs in the handler for { result: tool }`);
    }
    return {
      state: unattended ? this.#state.saveUnattended(loaded, label) : this.#state.save(loaded),
      ...reply.fields,
    };
  }

  /**
   * @param {Handler} handler
   * @param {json.Fields} input
   * @param {string} label Names the handler.
   * @param {import("./rules.js").ValueRules} rules
   */
  #read({ kind, validator }, input, label, rules) {
    let [data, notes] = [input.data, notesIn(rules.admit(input))];
    if (input.type === CALL_RESULT && this.#tools.byName.has(data.tool)) {
      const result = detach(data.result);
      data = { ...data, result: result.data };
      notes = result.notes.map((note) => ({ ...note, at: ["result", ...note.at] }));
      if (data.status === "ok" && !validator) this.#tools.byName.get(data.tool)?.warnUnvalidated(result);
    }
    if (kind === "result") data = resultOf(data);

    try {
      if (kind === "topic" && isMessage(input)) {
        return readPayload(validator, input, (sent) => new Reading(validator, sent, "payload"));
      }
      return rules.check(new Reading(validator, { data, notes, lenient: true, form: input.form }, "data"));
    } catch (error) {
      if (error instanceof Changed) throw new Stuck(`${label} cannot read its input: ${error.message}`);
      if (!(error instanceof Invalid)) throw error;
      throw new Refused(`invalid input: ${error.message}`, { summary: `invalid input in ${label}` });
    }
  }

  /**
   * Throws unless the run's state loads and its pending inputs would be accepted. It calls no handler.
   * @param {json.Fields} request
   */
  #checkRun({ state, run, original_name, pending = [] }) {
    try {
      const { rules } = this.#tools;
      this.#state.load(state, rules, true);
      for (const input of pending) {
        const handler = this.#find(input, [run, original_name]);
        if (handler === undefined) this.#unhandled(input, true);
        else this.#read(handler, input, "a handler", rules);
      }
    } catch (error) {
      if (!(error instanceof Stuck || error instanceof Refused) || !this.#definedAt) throw error;
      throw new Stuck(`${error.message} (${this.#definedAt})`);
    }
  }

  #asyncHandler() {
    return new TypeError(`a handler of ${this.name} must not be async; to wait for something, use a workflow`);
  }

  /**
   * The node does not say which rule an input has matched, so the input alone must determine its handler.
   * @param {Handler} first
   * @param {Handler} second
   */
  #checkDistinct(first, second) {
    if (first.kind !== second.kind) return;
    if (first.fn === second.fn && first.validator === second.validator && first.run !== second.run) return;
    if (first.key === second.key) {
      throw new TypeError(`the agent ${this.name} has two handlers for ${this.#toolName(first.key)}`);
    }
    if (first.kind === "topic" && first.run !== second.run && overlap(first.key, second.key)) {
      throw new TypeError(
        `the filters ${first.key} and ${second.key} of ${this.name} overlap, so they need the same run`,
      );
    }
  }

  /** @param {unknown} tool */
  #toolName(tool) {
    return typeof tool === "string" ? tool : this.#tools.find(tool).name;
  }

  /**
   * Returns the first handler for the input's topic, schedule, tool or run, or else the one for its type.
   * @param {json.Fields} input
   * @param {(string | undefined)[]} runNames the derived and the original one
   */
  #find(input, runNames) {
    const { type, data } = input;
    if (type === CONNECTED) {
      return [...runNames, EVERY_RUN].map((run) => this.#connects.get(run)).find(Boolean) ?? this.readerOf(type);
    }

    const specific = isMessage(input)
      ? this.#byFilter.overlapping(data.topic).find(({ key, options }) => accepts(key, options, data))
      : this.#others.find(
          ({ kind, key }) =>
            (kind === "schedule" && type === "schedule.tick" && key === data?.schedule) ||
            (kind === "result" && type === CALL_RESULT && this.#toolName(key) === data.tool),
        );
    return specific ?? this.readerOf(type);
  }

  /**
   * @param {json.Fields} input
   * @param {boolean} [unattended]
   */
  #unhandled(input, unattended) {
    if (isMessage(input) && this.#byFilter.overlapping(input.data.topic).length > 0) {
      return {}; // the handlers have declined a retained message
    }
    if (input.type === CONNECTED && input.source === "connect") return {}; // an edit has removed the handler
    if (input.type === CALL_RESULT) {
      const { tool, status } = input.data;
      if (status === "ok" || unattended) return {}; // the node reports those failures, at a bounded rate
      log(`the call of ${tool} has no result handler, and ended as ${status}`);
      return { events: [{ type: "call.failed", data: { tool, status } }] };
    }

    const what = isMessage(input) ? `the topic ${input.data.topic}` : `the type ${input.type}`;
    const known = this.#handlers.filter(({ kind }) => kind !== "result" && kind !== "connect").map(({ key }) => key);
    throw new Refused(`${this.name} has no handler for ${what}; it handles ${known.join(", ")}`, {
      summary: "an input has no handler",
    });
  }
}

/**
 * @param {any} trigger
 * @returns {{ kind: string, key: any, run?: string, options?: Options }}
 */
function readTrigger(trigger) {
  if (typeof trigger === "string") {
    if (!trigger.includes("/")) return { kind: "type", key: checkText("type", trigger) };
    trigger = { topic: trigger };
  }

  if (trigger?.topic === undefined && OPTIONS.some((option) => trigger?.[option] !== undefined)) {
    throw new TypeError(
      'maxAge, latest and retained apply only to an MQTT filter, as in { topic: "a/b", latest: true }',
    );
  }

  const kinds = ["topic", "schedule", "result", "connect"].filter((kind) => trigger?.[kind] !== undefined);
  if (kinds.length !== 1)
    throw new TypeError(
      'on needs one input type, topic, schedule or result, as in on("message", ...), or { connect: true }',
    );
  const [kind] = kinds;
  const known = kind === "result" ? [kind] : [kind, "run"];
  if (kind === "topic") known.push(...OPTIONS);
  const { [kind]: key, run } = checkOptions("the trigger", trigger, known);

  if (run !== undefined) checkText("run", run);
  if (kind === "connect" && key !== true) throw new TypeError("the trigger connect must be true");
  if (kind === "connect") return { kind, key: CONNECTED, run };
  if (kind === "topic") {
    checkFilter(checkText("topic", key));
    return { kind, key, run, options: readOptions(trigger) };
  }
  return { kind, key: kind === "schedule" ? checkText("schedule", key).trim().replace(/\s+/g, " ") : key, run };
}

/**
 * Reports whether a matching message is for this filter. A retained one may be meant for another rule.
 * @param {string} filter
 * @param {Options | undefined} options
 * @param {json.Fields} message
 */
function accepts(filter, options, { retained, filters }) {
  return !retained || (options?.retained !== false && (filters?.includes(filter) ?? true));
}

/** @param {json.Fields} input */
function isMessage({ type, data }) {
  return type === "mqtt.message" && typeof data?.topic === "string";
}

/**
 * The result of an MCP tool is its structured content, if there is any.
 * @param {json.Fields} data
 */
function resultOf({ structured, ...data }) {
  const ok = data.status === "ok";
  if (ok) return { ...data, result: structured ?? data.result, ok };

  const described = structured?.[failure.KEY];
  return { ...data, ok, ...(described && { code: described.code, data: described.data }) };
}
