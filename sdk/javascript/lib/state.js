// The state of an agent with handlers.

import { Broken, Refused, Stuck, isTransient, summary } from "./errors.js";
import { isJournal } from "./journal.js";
import * as json from "./json.js";
import { Invalid, decode, decodeState, isValidator } from "./validate.js";

/** Loads and saves the states of one agent. */
export class State {
  #agent;
  #validator;
  #mode;
  #migrate;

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
   * @param {unknown} stored
   * @returns {json.Fields}
   */
  load(stored) {
    const migrate = this.#migrate;
    if (stored !== null && migrate) stored = json.encode(migrate(stored) ?? stored);

    try {
      return decodeState(this.#validator, stored ?? {});
    } catch (error) {
      if (!(error instanceof Invalid)) throw error;
      const misfit = `the stored state does not fit ${this.#agent}`;
      throw new Broken(`${misfit}: ${error.message}; convert it in migrate(old)`, { summary: misfit });
    }
  }

  /** @param {unknown} stored */
  loadUnattended(stored) {
    try {
      return this.load(stored);
    } catch (error) {
      if (error instanceof Broken) throw error;
      throw new Broken(`cannot load the state of ${this.#agent}: ${summary(error)}`, { cause: error });
    }
  }

  /**
   * Encodes a state. A mistake is reported in the step that makes it, while the stored state is still valid.
   * @param {json.Fields} state
   */
  save(state) {
    let encoded, loaded;
    try {
      encoded = { ...json.unknownFields.get(state), ...json.encode(state, this.#mode) };
      loaded = decode(this.#validator, encoded, "state");
    } catch (error) {
      if (!(error instanceof Invalid || error instanceof TypeError)) throw error;
      throw new Stuck(`a handler of ${this.#agent} left an invalid state: ${error.message}`);
    }

    const lost = Object.keys(state).find((key) => state[key] !== undefined && !Object.hasOwn(loaded, key));
    if (lost !== undefined) throw new Stuck(`state.${lost} would be lost; declare it in the state of ${this.#agent}`);
    return encoded;
  }

  /**
   * Encodes a state, and loads it as the next step will. A state that failed then would block the run for good.
   * @param {json.Fields} state
   * @param {string} handler Names the handler that has left the state.
   */
  saveUnattended(state, handler) {
    try {
      const encoded = this.save(state);
      if (isJournal(encoded)) throw new Stuck("the state has a field that is reserved for the journals of workflows");
      this.load(json.parse(json.stringify(encoded)));
      return encoded;
    } catch (error) {
      throw isTransient(error) ? error : new Refused(`${handler} left an invalid state`, { cause: error });
    }
  }
}

/**
 * Returns a validator for an object whose fields have the JSON types of their defaults. The default null allows any type.
 * @param {json.Fields} defaults
 * @returns {import("./validate.js").Validator}
 */
function likeDefaults(defaults) {
  const fields = Object.entries(defaults);

  /** @param {unknown} stored */
  function validate(stored) {
    if (!json.isObject(stored)) return { issues: [{ message: `expected object, got ${typeOf(stored)}` }] };

    const value = {};
    for (const [key, initial] of fields) {
      const item = Object.hasOwn(stored, key) ? stored[key] : initial;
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
