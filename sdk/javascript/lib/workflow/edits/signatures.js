// Keeps a run's calls valid when the parameters of a tool get other names or defaults.
//
// Arguments are stored by name, so the journal notes the names that each tool has had, and the defaults of each call.

import { isDeepStrictEqual } from "node:util";
import { modelInputs } from "../../agents/rules.js";
import { Stuck } from "../../base/errors.js";
import * as json from "../../base/json.js";
import { stem } from "../../base/source.js";
import { OWN, attach, detach } from "../../values/notes.js";
import { Changed, Invalid } from "../../values/validators.js";
import { guardUndos, warningsOf } from "./conversions.js";

/** @import { Signature } from "../../agents/parameters.js" */
/** @import { Tool } from "../../agents/tool.js" */

/** @typedef {[keys: (string | number)[], value: unknown]} Default The first key is the parameter's position. */

const MAX_GUESSES = 64;
const MAX_DEFAULTS = 32;
const ADVICE = "restore the old code until the run has ended";

export class Signatures {
  /** @type {string[]} Why a run that is checked may pause later. */
  warnings = [];
  #journal;
  #scheduler;
  #tools;
  #checking;
  /** @type {[tool: string, Signature][]} */
  #known = [];
  /** @type {Set<Tool>} Their current signatures are known. */
  #noted = new Set();
  /** @type {Map<string, Default[]>} */
  #defaults = new Map();
  /** @type {Map<string, json.Fields>} The arguments behind each checksum. */
  #arguments = new Map();
  /** @type {WeakSet<json.Fields>} The calls whose arguments a model has written. */
  #fromModel = new WeakSet();
  /** @type {[call: json.Fields, operation: { done: boolean }][]} */
  #retried = [];
  /** @type {Set<json.Fields>} The calls that the replay has passed, without the undos and those of models. */
  #called = new Set();
  /** @type {json.Fields[]} The calls of the undos that it has found in the stored list. */
  #restored = [];

  /**
   * @param {import("../journal.js").Journal} journal
   * @param {import("../scheduler.js").Scheduler} scheduler
   * @param {import("../../agents/tool.js").Tools} tools
   * @param {boolean} checking The request only asks whether the code can continue the run.
   */
  constructor(journal, scheduler, tools, checking) {
    this.#journal = journal;
    this.#scheduler = scheduler;
    this.#tools = tools;
    this.#checking = checking;
    this.load(0);
  }

  /** @param {number} first The index of the first entry whose notes are new. */
  load(first) {
    for (const [tool, signatures] of this.#journal.allNotes("parameters", first)) {
      for (const signature of signatures) this.#known.push([tool, signature]);
    }
    for (const [key, defaults] of this.#journal.allNotes("defaults", first)) this.#defaults.set(key, defaults);
  }

  /** Follows a replay, and frees what only one with changed code needs. */
  release() {
    for (const [call, { done }] of this.#retried.splice(0)) if (!done) this.check("an unfinished call", call);
    guardUndos(this.#tools, this.#restored.splice(0), this.#called);
    if (this.#checking) this.warnings = warningsOf(this.#tools, this.#journal, this.#called);
    this.#arguments.clear();
    this.#called.clear();
  }

  /**
   * Notes a call or an undo that the code has requested.
   * @param {Tool | undefined} tool
   * @param {unknown} args
   * @param {string} checksum
   * @param {json.Fields} call
   */
  note(tool, args, checksum, call) {
    if (!this.#journal.live) this.#called.add(call);
    if (tool === undefined || tool.parameters.length === 0) return;
    if (modelInputs.has(Object(args)[tool.parameters[0].name])) {
      this.#fromModel.add(call);
      this.#called.delete(call);
    }

    if (!this.#journal.live) this.#arguments.set(checksum, json.encode(args, "canonical"));
    if (!this.#noted.has(tool)) this.#noteSignature(tool);

    if (this.#journal.live) this.#noteDefaults(tool, json.encode(args, "typed"));
    else if (this.#checking) this.#checkDefaults(tool, json.encode(args, "typed"));
  }

  /**
   * Starts a call with its retries. A replay has not checked the arguments that a retry sends again.
   * @template {{ done: boolean }} T
   * @param {json.Fields} call
   * @param {() => T} attempt
   * @param {(attempt: () => T) => T} start
   */
  guardRetries(call, attempt, start) {
    if (this.#journal.live) return start(attempt);

    const operation = start(() => {
      if (this.#journal.live) this.#scheduler.guard(() => this.check("a retry", call));
      return attempt();
    });
    if (this.#checking) this.#retried.push([call, operation]);
    return operation;
  }

  /**
   * Gives a replayed undo the notes of the stored one, which may be from an SDK before 0.7.0. If the code has
   * changed the undo, its receiver must check it.
   * @param {import("../journal.js").Undo} undo
   * @param {number} index
   */
  restoreNotes({ field, effect, name, checksum }, index) {
    const { live, isInherited, leftover } = this.#journal;
    this.#called.delete(effect);
    if (live || isInherited || !leftover) return;

    const matches = (/** @type {json.Fields} */ item) => item?.name === name && item.checksum === checksum;
    const stored = matches(leftover.undo[index]) ? leftover.undo[index] : leftover.undo.find(matches);
    if (field === "commands" && stored) effect.types = stored.effect.types;
    if (field !== "calls" || !this.#tools.byName.get(name)?.parameters.some((p) => p.validator)) return;

    const { data, notes } = detach(effect.args);
    const older = stored ? detach(stored.effect.args).notes : [OWN];
    const all = new Map([...notes, ...older].map((note) => [json.stringify(note), note]));
    effect.args = attach(data, [...all.values()]);
    if (stored) this.#restored.push(effect);
  }

  /** @param {Tool} tool */
  #noteSignature(tool) {
    this.#noted.add(tool);
    if (this.#known.some(([name, old]) => name === tool.name && isDeepStrictEqual(old, tool.signature))) return;

    this.#known.push([tool.name, tool.signature]);
    (this.#journal.notes("parameters")[tool.name] ??= []).push(tool.signature);
  }

  /**
   * Returns the checksum of a call under the names that its entry has used. stranded is the error for a call that the
   * tool would misread if the node still had to perform it.
   * @param {string} name
   * @param {string} checksum
   * @returns {{ checksum: string, stranded?: Stuck }}
   */
  recorded(name, checksum) {
    const [{ expected }, tool, args] = [this.#journal, this.#tools.byName.get(name), this.#arguments.get(checksum)];
    if (!expected || !tool || !args || expected === `call ${name} ${checksum}`) return { checksum };

    for (const names of [...this.#formerNames(tool), ...unbundled(tool.signature.names)]) {
      const old = rename(args, tool.signature.names, names);
      const recorded = json.checksum(old);
      if (expected !== `call ${name} ${recorded}`) continue;
      if (!this.#checking || isDeepStrictEqual(tool.rebind(old), args)) return { checksum: recorded };

      const problem = `an unfinished call of ${name} has the old parameter names`;
      const advice = `keep them with params: ${JSON.stringify(names)}`;
      return { checksum: recorded, stranded: new Stuck(`${this.#scheduler.caller()}: ${problem}; ${advice}`) };
    }
    return { checksum };
  }

  /**
   * Returns the call of an undo with the current names, and with the defaults from the time of its registration.
   * @param {json.Fields} call
   */
  adapt(call) {
    const tool = this.#tools.byName.get(call.tool);
    const { data, notes } = detach(call.args);
    if (tool === undefined || !json.isObject(data)) return call;

    const { names } = tool.signature;
    const fits = (/** @type {string[]} */ list) => Object.keys(data).every((key) => list.includes(key));
    const former = fits(names) ? undefined : this.#formerNames(tool).findLast(fits);
    const args = json.copy(former ? rename(data, former, names) : tool.rebind(data));

    for (const [[position, ...inner], value] of this.#changedDefaults(tool, args)) {
      const keys = [names[Number(position)], ...inner];
      const holder = keys.slice(0, -1).reduce((object, key) => (object[key] ??= {}), args);
      json.set(holder, String(keys.at(-1)), value);
    }
    return { ...call, args: attach(tool.inOrder(args), notes) };
  }

  /**
   * Throws if a tool would refuse the arguments of a call, or convert them.
   * @param {string} owner
   * @param {json.Fields} call
   */
  check(owner, call) {
    const unchanged = !this.#fromModel.has(call);
    try {
      this.#tools.byName.get(call.tool)?.decode(this.adapt(call).args, unchanged);
    } catch (error) {
      if (!(error instanceof Invalid)) throw error;
      const advice = error instanceof Changed ? "; let the run end first, or the tool gets this value unconverted" : "";
      throw new Stuck(`${owner} has invalid arguments for the tool ${call.tool}: ${error.message}${advice}`);
    }
  }

  /**
   * Returns the earlier names of a tool's parameters, unless one has moved. Only a minifier reuses names that way.
   * @param {Tool} tool
   */
  #formerNames({ name, signature: { names, uses } }) {
    const stays = (/** @type {string} */ old, /** @type {number} */ i) => old === names[i] || !names.includes(old);
    const minified = (/** @type {Signature} */ old) => (old.uses && uses ? old.uses === uses : old.uses || uses);
    return this.#known
      .filter(([tool, old]) => tool === name && old.names.length <= names.length)
      .filter(([, old]) => old.names.every(stays) || minified(old))
      .map(([, old]) => old.names);
  }

  /**
   * @param {Tool} tool
   * @param {json.Fields} args
   */
  #noteDefaults(tool, args) {
    const first = defaultsOf(tool, args).slice(0, MAX_DEFAULTS);
    const second = first.length > 0 ? defaultsOf(tool, args) : [];
    const constant = first.filter((item, i) => isDeepStrictEqual(item, second[i]) && !mayBeTime(item[1]));
    if (constant.length === 0 || this.#defaults.has(keyOf(tool, args))) return;

    this.#defaults.set(keyOf(tool, args), constant);
    this.#journal.notes("defaults")[keyOf(tool, args)] = constant;
  }

  /**
   * @param {Tool} tool
   * @param {json.Fields} args
   */
  #checkDefaults(tool, args) {
    for (const [[position]] of this.#changedDefaults(tool, args)) {
      const what = `a default in the parameter ${tool.signature.names[Number(position)]} of ${tool.name}`;
      throw new Stuck(`${this.#scheduler.caller()}: the run has relied on ${what}, which has changed; ${ADVICE}`);
    }
  }

  /**
   * @param {Tool} tool
   * @param {json.Fields} args
   */
  #changedDefaults(tool, args) {
    const recorded = this.#defaults.size > 0 ? this.#defaults.get(keyOf(tool, args)) : undefined;
    if (recorded === undefined) return [];

    const current = new Map(defaultsOf(tool, args).map(([keys, value]) => [String(keys), value]));
    return recorded.filter(([keys, old]) => current.has(`${keys}`) && !isDeepStrictEqual(current.get(`${keys}`), old));
  }
}

/**
 * @param {json.Fields} args
 * @param {string[]} from
 * @param {string[]} to
 */
function rename(args, from, to) {
  return Object.fromEntries(Object.entries(args).map(([key, value]) => [to[from.indexOf(key)] ?? key, value]));
}

/**
 * Guesses the names before bundling, for a journal of version 1, which has not noted them.
 * @param {string[]} names
 */
function unbundled(names) {
  /** @type {string[][]} */
  let guesses = [[]];
  for (const name of names) {
    const choices = names.includes(stem(name)) ? [name] : [stem(name), name];
    guesses = guesses.flatMap((guess) => choices.map((choice) => [...guess, choice])).slice(0, MAX_GUESSES);
  }
  return guesses;
}

/**
 * Identifies a call without the names of its parameters.
 * @param {Tool} tool
 * @param {json.Fields} args
 */
function keyOf({ name }, args) {
  return `${name} ${json.checksum(Object.values(args))}`;
}

/**
 * Returns the values that a tool would add to its arguments.
 * @param {Tool} tool
 * @param {json.Fields} args
 */
function defaultsOf(tool, args) {
  try {
    const values = tool.decode(args);
    return tool.parameters.flatMap(({ name }, i) => {
      const { literal, fields } = tool.defaults[i] ?? {};
      const value = values[i] ?? literal;
      return added(args[name], fields && json.isObject(value) ? { ...fields, ...value } : value, [i]);
    });
  } catch {
    return []; // the call itself reports invalid arguments
  }
}

/**
 * @param {any} given
 * @param {any} value
 * @param {Default[0]} keys
 * @returns {Default[]}
 */
function added(given, value, keys) {
  if (value === undefined) return [];
  if (given === undefined) return json.storable(value, "exact") === undefined ? [] : [[keys, json.encode(value)]];
  if (Object(given) !== given || Object(value) !== value) return [];
  return Object.keys(value).flatMap((key) => added(given[key], value[key], [...keys, key]));
}

/**
 * Validating twice does not tell a time from a constant.
 * @param {unknown} value
 */
function mayBeTime(value) {
  return /\d{10}|\d+[-/.]\d+[-/.]\d+|\d:\d\d:\d/.test(json.stringify(value));
}
