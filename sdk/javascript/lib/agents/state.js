// The state of an agent with handlers.

import { Broken, Refused, Stuck, isTransient, summary } from "../base/errors.js";
import * as json from "../base/json.js";
import { isJournal } from "../base/limits.js";
import { warn } from "../base/warnings.js";
import { attach, detach } from "../values/notes.js";
import { compare, kindOf, same, walk } from "../values/places.js";
import { Changed, Invalid, decode, invalid, isValidator, validate } from "../values/validators.js";
import { Reading } from "../values/values.js";
import { isPlain, verbatimTest } from "../values/verbatim.js";
import { keepConverted } from "./statevalues.js";

/** @import { Note } from "../values/notes.js" */
/** @import { ValueRules } from "./rules.js" */

/**
 * A state during its step.
 * @typedef {object} Loaded
 * @property {json.Fields} state
 * @property {unknown} stored
 * @property {ValueRules} rules
 * @property {Note[]} [originals] The validator converts the stored state, and needs these inputs.
 * @property {boolean} [hasUnknown] Some of its objects have stored fields that the validator does not know.
 * @property {boolean} [verbatim] It has been saved as it is, so it is known to load.
 */

/** Loads and saves the states of one agent. */
export class State {
  #agent;
  #validator;
  #mode;
  #migrate;
  /** @type {import("../values/verbatim.js").Test | undefined} */
  #test;

  /**
   * @param {string} agent
   * @param {unknown} declared A validator, or the defaults.
   * @param {(old: any) => unknown} [migrate]
   */
  constructor(agent, declared, migrate) {
    if (!isValidator(declared) && !json.isObject(declared)) {
      throw new TypeError(`the state of ${agent} must be an object with defaults, or a validator`);
    }
    this.#agent = agent;
    this.#validator = isValidator(declared) ? declared : likeDefaults(json.encode(declared, "exact"));
    this.#mode = /** @type {"state" | "exact"} */ (isValidator(declared) ? "state" : "exact");
    this.#migrate = migrate;

    try {
      decode(this.#validator, {}, "state");
    } catch (error) {
      if (!(error instanceof Invalid)) throw error;
      throw new TypeError(`each field of ${agent} needs a default, which is its value in a new run: ${error.message}`);
    }
  }

  /**
   * @param {unknown} saved The handler may change its parts in place.
   * @param {ValueRules} rules
   * @param {boolean} [checking] Refuses a converted value that no handler could change.
   * @returns {Loaded}
   */
  load(saved, rules, checking) {
    const [{ data, notes }, migrate] = [detach(saved), this.#migrate];
    const original = migrate && this.#mode === "state" ? json.copy(data) : data;
    const stored = (data !== null && migrate ? json.encode(migrate(data) ?? data) : data) ?? {};
    if (notes.length === 0 && this.#isVerbatim(stored, true)) return { state: stored, stored, rules };

    try {
      const read =
        this.#mode === "exact" ? this.#readExact(stored, notes) : rules.readState(this.#validator, stored, notes);
      const originals = read.converts ? keepConverted(read, stored, original, checking) : undefined;

      const { reading } = read;
      const state = reading.take();
      const drops = reading.verbatim ? [] : compare(stored, state).drops;
      for (const { fields, from, to } of drops) {
        json.unknownFields.set(to, Object.fromEntries(fields.map((key) => [key, from[key]])));
      }
      return { state, stored, rules, originals, hasUnknown: drops.length > 0 };
    } catch (error) {
      if (!(error instanceof Invalid)) throw error;
      const misfit = `the stored state does not fit ${this.#agent}`;
      const remedy = error instanceof Changed ? "" : "; convert it in migrate(old)";
      throw new Broken(`${misfit}: ${error.message}${remedy}`, { summary: misfit });
    }
  }

  /**
   * The test is made at the first step, because a schema may refer to one that is declared later.
   * @param {unknown} value
   */
  #isVerbatim(value, sort = false) {
    this.#test ??= verbatimTest(this.#validator) ?? (() => false);
    return this.#test(value, sort);
  }

  /**
   * Defaults convert nothing, so there is nothing to copy or to compare.
   * @param {unknown} data
   * @param {Note[]} notes
   * @returns {import("./statevalues.js").StateReading}
   */
  #readExact(data, notes) {
    const { value, issues } = validate(this.#validator, data, "state");
    if (issues) throw invalid("state", issues[0]);
    return { reading: new Reading(undefined, { data, notes }, "state", () => value), kept: [] };
  }

  /**
   * @param {unknown} stored
   * @param {ValueRules} rules
   */
  loadUnattended(stored, rules) {
    try {
      return this.load(stored, rules);
    } catch (error) {
      if (error instanceof Broken) throw error;
      throw new Broken(`cannot load the state of ${this.#agent}: ${summary(error)}`, { cause: error });
    }
  }

  /**
   * Encodes a state. A mistake is reported in the step that makes it, while the stored state is still valid.
   * @param {Loaded} loaded
   */
  save(loaded) {
    try {
      return this.#encode(loaded);
    } catch (error) {
      if (!(error instanceof Invalid || error instanceof TypeError)) throw error;
      throw new Stuck(`a handler of ${this.#agent} left an invalid state: ${error.message}`);
    }
  }

  /** @param {Loaded} loaded */
  #encode(loaded) {
    const { state, rules, hasUnknown } = loaded;
    const plain = this.#mode === "exact" ? isPlain(state) : !hasUnknown && this.#isVerbatim(state);
    const data = { ...json.unknownFields.get(state), ...(plain ? state : json.encode(state, this.#mode)) };
    const notes = rules.notes(state, undefined, plain ? [] : undefined);
    loaded.verbatim = plain && notes.length === 0;
    if (loaded.verbatim && this.#mode === "state") return attach(data, []);

    const read =
      this.#mode === "exact" ? this.#readExact(data, notes) : rules.readState(this.#validator, data, notes, loaded);

    const lost = Object.keys(state).find((key) => state[key] !== undefined && !Object.hasOwn(read.reading.value, key));
    if (lost !== undefined) throw new Stuck(`state.${lost} would be lost; declare it in the state of ${this.#agent}`);

    return attach(data, rules.stateNotes(read, loaded, { data, notes }, this.#agent));
  }

  /**
   * Encodes a state, and loads it as the next step will. A state that failed then would block the run for good.
   * @param {Loaded} loaded
   * @param {string} handler Names the handler that has left the state.
   */
  saveUnattended(loaded, handler) {
    try {
      const encoded = this.save(loaded);
      if (isJournal(encoded)) throw new Stuck("the state has a field that is reserved for the journals of workflows");
      if (this.#migrate || !loaded.verbatim) this.load(json.parse(json.stringify(encoded)), loaded.rules);
      return encoded;
    } catch (error) {
      throw isTransient(error) ? error : new Refused(`${handler} left an invalid state`, { cause: error });
    }
  }
}

/**
 * Returns a validator for an object whose fields have the JSON types of their defaults. The default null allows any type.
 * @param {json.Fields} defaults
 * @returns {import("../values/validators.js").Validator}
 */
function likeDefaults(defaults) {
  const fields = Object.entries(defaults);

  /** @param {unknown} stored */
  function validate(stored) {
    if (!json.isObject(stored)) return { issues: [{ message: `expected object, got ${typeOf(stored)}` }] };

    const value = {};
    for (const [key, initial] of fields) {
      const item = Object.hasOwn(stored, key) ? stored[key] : json.copy(initial);
      if (initial !== null && typeOf(item) !== typeOf(initial)) {
        return { issues: [{ message: `expected ${typeOf(initial)}, got ${typeOf(item)}`, path: [key] }] };
      }
      json.set(value, key, item);
    }
    return { value };
  }
  return { "~standard": { validate } };
}

/** @param {unknown} value */
function typeOf(value) {
  if (value === null) return "null";
  return Array.isArray(value) ? "array" : typeof value === "bigint" ? "number" : typeof value;
}

/**
 * Warns if a handler seems to return its new state. The value cannot become the state, because it also answers an ask,
 * and an arrow function returns whatever it assigns.
 * @param {string} handler
 * @param {json.Fields} state
 * @param {any} answer
 * @param {boolean} asked
 */
export function checkReturned(handler, state, answer, asked) {
  if (answer === state || kindOf(answer) !== "object") return;
  if (kindOf(answer.state) === "object" && !("state" in state)) answer = answer.state;
  if (asked && !Object.keys(state).every((key) => key in answer)) return;

  const field = Object.keys(answer).find((key) => Object.hasOwn(state, key) && !same(state[key], answer[key]));
  if (field === undefined) return;

  let stored = false;
  walk(state, (value) => (stored ||= value === answer));
  if (!stored) warn(`${handler} returns an object with state.${field}, which is not stored; change state in place`);
}
