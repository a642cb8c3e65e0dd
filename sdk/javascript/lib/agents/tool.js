// Functions that the node performs as calls.

import { Failure, Stuck, detail, failureText, lastLine } from "../base/errors.js";
import * as json from "../base/json.js";
import { NAME } from "../base/names.js";
import { callWithin, currentScope, misuse } from "../base/scope.js";
import { isShort } from "../base/source.js";
import { runningLine } from "../base/stack.js";
import { milliseconds } from "../base/time.js";
import { warn } from "../base/warnings.js";
import { attach, detach, typeNotes } from "../values/notes.js";
import { kindOf, same } from "../values/places.js";
import {
  Changed,
  Invalid,
  checkOptions,
  checkText,
  isValidator,
  jsonSchema,
  optionalValidator,
  validate,
} from "../values/validators.js";
import { Reading } from "../values/values.js";
import { matchByStem, readDefaults, readParameters, signatureOf } from "./parameters.js";
import { ValueRules } from "./rules.js";
import { unstable } from "./statevalues.js";

/** @import { Call } from "../base/scope.js" */
/** @import { Note } from "../values/notes.js" */
/** @import { Validator } from "../values/validators.js" */

/**
 * A parameter's validator, its name, or both. Without a name here, it has the name in the function's source.
 * @typedef {Validator | string | readonly [string, Validator]} Param
 */

/**
 * The types of the arguments that a list of Params describes.
 * @template {readonly Param[]} P
 * @typedef {{ -readonly [I in keyof P]:
 *   P[I] extends Validator<infer T> ? T : P[I] extends readonly [string, Validator<infer T>] ? T : any }} Arguments
 */

/**
 * The arguments for a tool: those of its function, or one JSON value if it is given by its name.
 * @template T
 * @typedef {T extends (...args: infer A) => any ? A : [args?: unknown]} CallArguments
 */

/**
 * @typedef {object} ToolOptions
 * @property {string} [description] Tells a model what the tool does.
 * @property {boolean} [idempotent] The node may retry a call whose outcome is unknown.
 * @property {boolean} [approve] Each call needs an approval.
 * @property {number} [concurrency] Limits the calls in flight. All tools with the limit 1 take turns with each other.
 * @property {import("../base/time.js").Duration} [timeout] Limits each attempt, in place of the node's --tool-timeout.
 * @property {Validator} [result] Validates the result when a workflow reads it.
 * @property {json.Fields} [inputSchema] The JSON Schema of the arguments, in place of the one from the validators.
 */

/** @typedef {(...args: any[]) => any} AnyFunction */
/** @typedef {{ status: "ok" | "error" | "uncertain", text: string, error?: unknown }} Outcome */

/** Returns the call that the calling tool is performing. */
export function currentCall() {
  const call = currentScope()?.call;
  if (call === undefined) throw new Error("currentCall() works only inside a tool that is performed with ctx.call");
  return call;
}

/** @type {WeakMap<AnyFunction, AnyFunction>} The function behind each guarded one, which another app may declare too. */
const originals = new WeakMap();

/**
 * Returns a function that refuses to run in a step, because a step may be repeated and needs no approval.
 * @param {string} name
 * @param {AnyFunction} fn
 */
function guard(name, fn) {
  const guarded = new Proxy(fn, {
    apply(target, self, args) {
      const scope = currentScope();
      if (scope === undefined || scope.call) return Reflect.apply(target, self, args);
      throw misuse(invokedDirectly(name));
    },
  });
  originals.set(guarded, fn);
  return guarded;
}

/** @param {string} name */
function invokedDirectly(name) {
  return new Stuck(`${runningLine() ?? "the step"}: ${name} is a tool, so perform it with ctx.call(${name}, ...)`);
}

export class Tool {
  /** @type {Tools | undefined} The tools of its app. A Sim has this tool in another list too. */
  owner;

  /**
   * @param {string} name
   * @param {ToolOptions & { params?: readonly Param[] }} options
   * @param {AnyFunction} fn
   */
  constructor(name, options, fn) {
    const known = ["params", "result", "description", "idempotent", "approve", "concurrency", "timeout", "inputSchema"];
    this.name = checkName("tool", name);
    /** @type {ToolOptions & { params?: readonly Param[], userApproval?: boolean }} Only adapters set userApproval. */
    this.options = checkOptions(`the tool ${name}`, options, known);
    this.fn = originals.get(fn) ?? fn;
    this.guarded = guard(name, this.fn);
    this.parameters = parametersOf(name, this.fn, options.params);
    this.defaults = readDefaults(this.fn);
    /** Its parameters have their names from the source, where a bundler may change them. */
    this.renamable = options.params?.some(isValidator) ?? true;
    const names = this.parameters.map((p) => p.name);
    /** @type {import("./parameters.js").Signature} */
    this.signature = this.renamable ? signatureOf(this.fn, names) : { names };
    this.result = optionalValidator(`the result of ${name}`, options.result);

    const { concurrency, timeout } = options;
    if (concurrency !== undefined && !(Number.isSafeInteger(concurrency) && concurrency >= 1)) {
      throw new TypeError(`the concurrency of ${name} must be an integer of at least 1; omit it for no limit`);
    }
    if (timeout !== undefined && milliseconds(timeout) === 0) {
      throw new TypeError(`the timeout of ${name} must be positive; omit it for the node's --tool-timeout`);
    }
  }

  describe() {
    const { description = "", approve, userApproval, idempotent, concurrency, timeout, inputSchema } = this.options;
    const properties = this.parameters.map((p) => [p.name, jsonSchema(p.validator, `#/properties/${p.name}`)]);
    const required = this.parameters.filter(isRequired).map((p) => p.name);

    return {
      name: this.name,
      description,
      inputSchema: inputSchema ?? { type: "object", properties: Object.fromEntries(properties), required },
      _meta: {
        "postrider/approve": Boolean(approve),
        "postrider/idempotent": Boolean(idempotent),
        ...(this.result && { "postrider/result_schema": jsonSchema(this.result, "#") }),
        ...(userApproval && { "postrider/user_approval": true }),
        ...(concurrency && { "postrider/concurrency": concurrency }),
        ...(timeout && { "postrider/timeout_ms": Math.ceil(milliseconds(timeout)) }),
      },
    };
  }

  /**
   * Names the arguments of a call.
   * @param {unknown[]} args
   */
  bind(args) {
    if (args.length > this.parameters.length) {
      const advice = "options go into ctx.with(options).call(...)";
      const expected = `${this.parameters.length} argument${this.parameters.length === 1 ? "" : "s"}`;
      throw new TypeError(`${this.name} takes ${expected}, but got ${args.length}; ${advice}`);
    }
    return Object.fromEntries(args.map((value, i) => [this.parameters[i].name, value]));
  }

  /**
   * Sorts arguments like the parameters, which rebind relies on.
   * @param {json.Fields} named
   */
  inOrder(named) {
    const { names } = this.signature;
    return Object.fromEntries(Object.entries(named).sort(([a], [b]) => names.indexOf(a) - names.indexOf(b)));
  }

  /**
   * Gives the current names to the arguments of a call that another build of this app has made.
   * @param {any} named
   */
  rebind(named) {
    if (!this.renamable || !json.isObject(named)) return named;

    const [keys, { names, uses }] = [Object.keys(named), this.signature];
    if (keys.every((key, i) => key === names[i])) return named;

    const [byStem, byPosition] = [matchByStem(keys, names), this.#fitsByPosition(keys) ? names : undefined];
    const current = uses ? (byPosition ?? byStem) : (byStem ?? byPosition);
    return current ? Object.fromEntries(keys.map((key, i) => [current[i], named[key]])) : named;
  }

  /**
   * Prepares the arguments of a call that names the tool. Their order means nothing, so rebind must not need it.
   * @param {unknown} named
   */
  bindNamed(named) {
    if (!this.renamable || !json.isObject(named) || "toJSON" in named) return named;

    const [keys, { names, uses }] = [Object.keys(named), this.signature];
    if (keys.every((key) => names.includes(key))) return { ...this.inOrder(named), ...named };
    if (!this.#fitsByPosition(keys) || (!uses && matchByStem(keys, names))) return named;
    throw new TypeError(
      `the parameters of ${this.name} are ${names.join(", ")}; in minified code, name them in params`,
    );
  }

  /**
   * Reports whether a minifier may have renamed the parameters, and no optional one can have been skipped.
   * @param {string[]} keys
   */
  #fitsByPosition(keys) {
    const { names, uses } = this.signature;
    if (keys.length > names.length || !(names.every(isShort) || keys.every(isShort))) return false;
    if (!uses && keys.some((key, i) => key !== names[i] && names.includes(key))) return false;
    return keys.length === names.length || this.parameters.every((p, i) => isRequired(p) === i < keys.length);
  }

  /**
   * Returns the function's arguments for a call's JSON, or throws Invalid.
   * @param {unknown} named
   * @param {boolean} [unchanged] The validators must not convert it.
   */
  decode(named, unchanged) {
    const { data, notes } = detach(named);
    return this.#read(data, notes).map((reading) => (unchanged ? reading.checkUnchanged() : reading).value);
  }

  /**
   * Describes each value in a call's JSON that the validators convert, although it could also be their output.
   * @param {unknown} named
   */
  conversions(named) {
    try {
      const { data, notes } = detach(named);
      return this.#read(data, notes).flatMap((reading) => {
        const changes = reading.differences().changes.filter(({ from, to }) => kindOf(from) === kindOf(to));
        const repeatable = reading.validator ? unstable(reading.validator, reading.input, changes) : [];
        return repeatable.map(({ from, to }) => json.stringify([from, to]));
      });
    } catch {
      return []; // the call itself reports invalid arguments
    }
  }

  /**
   * @param {unknown} named
   * @param {Note[]} notes Their first key is the parameter's position, which a bundler does not change.
   */
  #read(named, notes, lenient = false) {
    if (!json.isObject(named)) throw new Invalid("arguments: expected object");
    const unknown = Object.keys(named).filter((key) => !this.parameters.some((p) => p.name === key));
    if (unknown.length > 0) throw new Invalid(`${unknown.sort()[0]}: is not a parameter of ${this.name}`);

    return this.parameters.map((p, i) => {
      const inner = notes.filter(({ at }) => at[0] === i).map((note) => ({ ...note, at: note.at.slice(1) }));
      if (Object.hasOwn(named, p.name))
        return new Reading(p.validator, { data: named[p.name], notes: inner, lenient }, p.name);
      if (isRequired(p)) throw new Invalid(`${p.name}: is missing`);
      return new Reading(acceptsNothing(p) ? p.validator : undefined, { data: undefined }, p.name);
    });
  }

  /**
   * Returns the JSON of a call, with the notes that the tool needs. It throws Invalid if the tool would refuse it.
   * @param {any} named
   * @param {ValueRules} rules
   * @param {boolean} live A replay has no use for errors and warnings.
   */
  packArguments(named, rules, live) {
    const place = (/** @type {Note[]} */ notes, /** @type {number} */ i) =>
      notes.map((n) => ({ ...n, at: [i, ...n.at] }));
    const data = json.encode(named, "typed");
    const notes = this.parameters.flatMap(({ name }, i) => place(rules.notes(named?.[name], name), i));
    if (!live && notes.length === 0) return attach(data, []);

    const needed = this.#read(data, notes).flatMap((reading, i) => {
      return place(rules.argumentNotes(reading, this, live, named?.[this.parameters[i].name]), i);
    });
    return attach(data, needed);
  }

  /**
   * Returns undefined for an invalid result. Without a validator, the value is the data itself.
   * @param {import("../values/notes.js").Sent} sent
   */
  readResult(sent) {
    try {
      return new Reading(this.result, { ...sent, lenient: true }, "result", this.result ? undefined : (data) => data);
    } catch {
      return undefined;
    }
  }

  /**
   * Warns if the result validator would have made a difference to code that reads the result without it.
   * @param {import("../values/notes.js").Sent} sent
   */
  warnUnvalidated(sent) {
    if (this.result === undefined) return;

    const { value } = this.readResult(sent) ?? {};
    if (same(value ?? null, sent.data) && typeNotes(value).length === 0) return;
    warn(
      `the result validator of ${this.name} applies only if a workflow passes the tool's function to ctx.call; ` +
        "a handler needs its own validator",
    );
  }

  /**
   * @param {unknown} named
   * @param {Call} call
   * @param {AnyFunction} [fn] A fake.
   * @param {boolean} [own] The caller is an agent of this app.
   * @returns {Promise<Outcome>}
   */
  async perform(named, call, fn = this.fn, own = true) {
    try {
      const { data, notes } = own ? detach(named) : { data: named, notes: [] };
      const { rules } = /** @type {Tools} */ (this.owner);
      const readings = this.#read(own ? this.rebind(data) : data, notes, !own);
      if (notes.some((note) => note.own)) for (const reading of readings) reading.checkUnchanged();
      const args = readings.map((reading) => reading.take());

      const pack = (/** @type {unknown} */ result) => {
        const data = json.encode(result, this.result && "typed");
        return own ? attach(data, rules.resultNotes({ data, notes: rules.notes(result) }, this, call.agent)) : data;
      };
      return await attempt(call, () => fn(...args), pack);
    } catch (error) {
      // The function has not run, even if the validator is at fault.
      return {
        status: "error",
        text: `invalid arguments: ${error instanceof Invalid ? error.message : lastLine(error)}`,
      };
    }
  }
}

/** @param {{ name: string, optional: boolean, validator?: Validator }} parameter */
function isRequired(parameter) {
  return !parameter.optional && !acceptsNothing(parameter);
}

/** @param {{ name: string, validator?: Validator }} parameter */
function acceptsNothing({ name, validator }) {
  return validator !== undefined && !validate(validator, undefined, name).issues;
}

/**
 * @param {string} tool
 * @param {AnyFunction} fn
 * @param {readonly Param[]} [params]
 * @returns {{ name: string, optional: boolean, validator?: Validator }[]}
 */
function parametersOf(tool, fn, params) {
  const example = 'as in params: [["order", Order], "cents"]';
  const unnamed = () => new TypeError(`cannot read the parameter names of the tool ${tool}; give them, ${example}`);
  const written = readParameters(fn);
  if (params === undefined) {
    if (written === undefined) throw unnamed();
    return written;
  }

  if (!Array.isArray(params)) throw new TypeError(`the params of ${tool} must be a list, ${example}`);
  const count = written?.length ?? fn.length;
  if (params.length < count)
    throw new TypeError(`the tool ${tool} has ${count} parameters, but ${params.length} params`);

  const parameters = params.map((param, i) => {
    const pair = Array.isArray(param) ? param : typeof param === "string" ? [param] : [written?.[i]?.name, param];
    if (pair.length > 1 && !isValidator(pair[1])) throw new TypeError(`params[${i}] of ${tool} has no validator`);
    if (pair[0] === undefined) throw unnamed();
    return {
      name: checkText("parameter name", pair[0]),
      validator: pair[1],
      optional: written?.[i]?.optional ?? false,
    };
  });
  if (new Set(parameters.map((p) => p.name)).size < parameters.length) {
    throw new TypeError(`the tool ${tool} has two parameters with the same name`);
  }
  return parameters;
}

/** The tools of an app. */
export class Tools {
  /** @type {Map<string, Tool>} */
  byName = new Map();
  /** @type {Map<unknown, Tool>} */
  #byFunction = new Map();
  /** @type {boolean | undefined} Whether a validator of a tool has a transform, once that is known. */
  haveTransforms;

  /** @param {import("./rules.js").Peers} agents */
  constructor(agents) {
    this.agents = agents;
    this.rules = new ValueRules(agents);
  }

  /** @param {Tool} tool */
  add(tool) {
    if (this.byName.has(tool.name)) throw new TypeError(`there are two tools named ${tool.name}`);
    const same = this.#byFunction.get(tool.fn);
    if (same) throw new TypeError(`the tools ${same.name} and ${tool.name} need different functions`);

    tool.owner ??= this;
    this.byName.set(tool.name, tool);
    this.#byFunction.set(tool.fn, tool);
  }

  /** @param {AnyFunction} fn */
  refuseTool(fn) {
    const tool = this.#byFunction.get(originals.get(fn) ?? fn);
    if (tool !== undefined) throw invokedDirectly(tool.name);
  }

  /** @param {any} fn */
  has(fn) {
    return this.#byFunction.has(originals.get(fn) ?? fn);
  }

  /** @param {any} fn */
  find(fn) {
    const tool = this.#byFunction.get(originals.get(fn) ?? fn);
    if (tool !== undefined) return tool;

    const name = typeof fn === "function" ? fn.name || "the function" : `a value of type ${typeof fn}`;
    throw new TypeError(`${name} is not a tool: declare it with app.tool, and pass the function without calling it`);
  }

  /**
   * Interprets the arguments of ctx.call.
   * @param {AnyFunction | string} target
   * @param {unknown[]} args
   * @returns {{ name: string, args: unknown, tool?: Tool }}
   */
  request(target, args) {
    if (typeof target !== "string") {
      const tool = this.find(target);
      return { name: tool.name, args: tool.bind(args), tool };
    }
    if (args.length > 1) throw new TypeError(`give the arguments for ${target} as one value`);
    const named = args[0] === undefined ? {} : args[0];
    return { name: checkText("tool", target), args: this.byName.get(target)?.bindNamed(named) ?? named };
  }

  /**
   * Returns the JSON of a request's arguments. Wrong ones for a function are the caller's bug, and not a failed call.
   * @param {{ name: string, args: unknown, tool?: Tool }} request
   */
  pack({ name, args, tool }, live = true) {
    const declared = this.byName.get(name);
    if (declared === undefined) return json.encode(args);

    try {
      return declared.packArguments(args, this.rules, live);
    } catch (error) {
      const isBug = live && (tool || error instanceof Changed);
      if (!isBug) return attach(json.encode(args, live ? undefined : "typed"), []);
      throw error instanceof Invalid ? new TypeError(`invalid arguments for ${name}: ${error.message}`) : error;
    }
  }
}

/**
 * @param {string} what
 * @param {unknown} name
 */
export function checkName(what, name) {
  if (typeof name === "string" && NAME.test(name)) return name;
  const given = typeof name === "string" ? ` "${name}"` : "";
  throw new TypeError(`the ${what} name${given} must have 1 to 64 characters from A-Z a-z 0-9 _ -; give it first`);
}

/**
 * Performs one attempt of a call. Only a Failure says that the action has not happened.
 * @param {Call} call
 * @param {() => unknown} fn
 * @param {(result: unknown) => unknown} [pack]
 * @returns {Promise<Outcome>}
 */
export async function attempt(call, fn, pack = json.encode) {
  let returned = false;
  try {
    const result = await callWithin({ call }, fn);
    returned = true;
    return { status: "ok", text: json.stringify(pack(result)) };
  } catch (error) {
    if (error instanceof Failure && !returned) return { status: "error", text: failureText(error), error };
    return { status: "uncertain", text: `${lastLine(error)}\n${detail(error)}`, error };
  }
}
