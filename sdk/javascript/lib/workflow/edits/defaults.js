// Keeps the values that a validator adds to a workflow's data the same in every replay.
//
// Every default is recorded, because validating twice does not tell a time from a constant. The record is apart from the
// entry's data: it has the validator's output, which need not be valid input, and checksums must still leave it out.

import { isDeepStrictEqual } from "node:util";
import { Stuck } from "../../base/errors.js";
import * as json from "../../base/json.js";
import { pointerTo } from "../../values/places.js";
import { declaresField } from "../../values/schemas.js";
import { Invalid, decode } from "../../values/validators.js";

/** @import { Keys } from "../../values/places.js" */
/** @import { Validator } from "../../values/validators.js" */

/**
 * Decodes an entry's data with the defaults that it has recorded for a reader. keep records the new ones, and reports
 * whether there are any.
 * @param {Validator | undefined} validator
 * @param {json.Fields} entry
 * @param {string} reader An operation's ID, or "start". Several receives may read one input with different validators.
 * @param {string} path
 * @param {unknown} data The entry's, as the validator should get it.
 * @param {boolean} live
 * @returns {{ value: any, keep: () => boolean }}
 */
export function decodeEntry(validator, entry, reader, path, data, live) {
  if (validator === undefined) return { value: json.copy(data), keep: () => false };

  const recorded = entry.defaults?.[reader] ?? {};
  let pass = new Pass(validator, data, path, recorded, live);
  let value = pass.settle(data);

  // A transform may have computed other fields from the values that the record has replaced.
  if (pass.restored.length > 0) {
    try {
      const input = pass.restored.reduce((all, [keys, item]) => withValue(all, keys, item), json.copy(data));
      const repeated = new Pass(validator, input, path, recorded, live);
      [value, pass] = [repeated.settle(data), repeated];
    } catch (error) {
      if (!(error instanceof Invalid)) throw error;
    }
  }

  const keep = () => {
    if (Object.keys(pass.added).length === 0) return false;
    (entry.defaults ??= {})[reader] = { ...recorded, ...pass.added };
    return true;
  };
  return { value, keep };
}

/** One validation of an entry's data. */
class Pass {
  /** @type {json.Fields} The values that are not recorded yet, by their JSON pointers. */
  added = {};
  /** @type {[Keys, unknown][]} The recorded values that differ from the validator's. */
  restored = [];

  /** @type {Map<string, unknown>} One verdict for a field of all items of an array, which keeps the cost linear. */
  #verdicts = new Map();
  /** @type {unknown} */
  #second;

  /**
   * @param {Validator} validator
   * @param {unknown} input
   * @param {string} path
   * @param {json.Fields} recorded
   * @param {boolean} live
   */
  constructor(validator, input, path, recorded, live) {
    this.validator = validator;
    this.input = input;
    this.path = path;
    this.recorded = recorded;
    this.live = live;
  }

  /**
   * Returns the validator's output with the recorded values, and marks the fields that the data lacks as defaults.
   * @param {unknown} data
   */
  settle(data) {
    const output = this.#visit(data, decode(this.validator, this.input, this.path), []);

    // The validator may have dropped a default, for example by making the field optional.
    for (const [pointer, value] of Object.entries(this.recorded)) {
      const keys = keysOf(pointer);
      const [holder, key] = [at(output, keys.slice(0, -1)), keys.at(-1)];
      if (key === undefined || !json.isObject(holder) || holder[key] !== undefined || Object.isFrozen(holder)) continue;
      json.set(holder, key, json.copy(value));
      json.markDefault(holder, key);
    }
    return output;
  }

  /**
   * @param {any} data
   * @param {any} output
   * @param {Keys} keys
   */
  #visit(data, output, keys) {
    if (data === output || output === undefined) return output;
    if (!haveOneShape(data, output)) return this.#pin(data, output, keys);

    let result = output;
    const filled = [];
    for (const key of Object.keys(output)) {
      const inner = [...keys, Array.isArray(data) ? Number(key) : key];
      const absent = !Object.hasOwn(data, key);
      const item = this.#visit(absent ? undefined : data[key], output[key], inner);
      if (absent && item !== undefined && this.#has(pointerTo(inner))) filled.push(key);
      if (Object.is(item, output[key])) continue;

      // The output may be frozen, or shared between validations.
      if (result === output) result = shallowCopy(output);
      json.set(result, key, item);
    }
    for (const key of filled) json.markDefault(result, key);
    return result;
  }

  /** @param {string} pointer */
  #has(pointer) {
    return Object.hasOwn(this.recorded, pointer) || Object.hasOwn(this.added, pointer);
  }

  /**
   * Restores or records a value that is not the data's own.
   * @param {unknown} data
   * @param {unknown} output
   * @param {Keys} keys
   */
  #pin(data, output, keys) {
    const pointer = pointerTo(keys);
    const stored = json.storable(output);
    if (stored === undefined) return output;

    if (Object.hasOwn(this.recorded, pointer)) {
      const value = restore(this.recorded[pointer], output, [this.path, ...keys].join("."));
      if (value !== output) this.restored.push([keys, value]);
      return value;
    }

    const isDefault = data === null || (data === undefined && this.#readsField(keys));
    if (isDefault || this.#varies(keys, stored)) this.added[pointer] = stored;
    return output;
  }

  /**
   * @param {Keys} keys
   * @param {unknown} stored
   */
  #varies(keys, stored) {
    this.#second ??= decode(this.validator, this.input, this.path);
    return !isDeepStrictEqual(json.storable(at(this.#second, keys)), stored);
  }

  /**
   * Tells a default from a field that a transform computes. In doubt, a field is recorded at once or never, because
   * recording it changes the checksums.
   * @param {Keys} keys
   */
  #readsField(keys) {
    const field = pointerTo(keys.map((part) => (typeof part === "number" ? 0 : part)));
    return this.#verdicts.getOrInsertComputed(field, () => declaresField(this.validator, keys) ?? this.live);
  }
}

/**
 * Gives a recorded value the types of the one that the validator has just made.
 * @param {any} recorded
 * @param {any} made
 * @param {string} path
 * @returns {any}
 */
function restore(recorded, made, path) {
  if (made == null || recorded === null) return json.copy(recorded);

  const stored = json.encode(made);
  if (isDeepStrictEqual(stored, recorded)) return made;
  if (typeof made === "bigint" && Number.isInteger(recorded)) return BigInt(recorded);
  if (typeof stored !== typeof recorded || Array.isArray(stored) !== Array.isArray(recorded)) return made; // a new type
  if (typeof made !== "object") return recorded;
  if (made instanceof Date) return new Date(recorded);
  if (made instanceof Uint8Array) return Buffer.from(recorded, "base64");
  if (Array.isArray(made)) return Array.from(recorded, (item, i) => restore(item, made[i] ?? made[0], path));

  if (Object.getPrototypeOf(Object.getPrototypeOf(made) ?? made) !== null) {
    const problem = `the validator makes another ${made.constructor?.name} for ${path} in each replay`;
    throw new Stuck(`${problem}, and the journal cannot restore it; make that default JSON or a Date`);
  }
  const fields = Object.entries(recorded).map(([key, item]) => [key, restore(item, made[key], `${path}.${key}`)]);
  return { ...made, ...Object.fromEntries(fields) };
}

/**
 * @param {unknown} a
 * @param {unknown} b
 */
function haveOneShape(a, b) {
  return Array.isArray(a) && Array.isArray(b) ? a.length === b.length : json.isObject(a) && json.isObject(b);
}

/** @param {object} value */
function shallowCopy(value) {
  return Array.isArray(value) ? [...value] : Object.setPrototypeOf({ ...value }, Object.getPrototypeOf(value));
}

/** @param {string} pointer */
function keysOf(pointer) {
  const [, ...keys] = pointer.split("/");
  return keys.map((key) => key.replaceAll("~1", "/").replaceAll("~0", "~"));
}

/**
 * @param {any} value
 * @param {Keys} keys
 */
function at(value, keys) {
  return keys.reduce((inner, key) => inner?.[key], value);
}

/**
 * Sets a place within data, and returns the data.
 * @param {unknown} data
 * @param {Keys} keys
 * @param {unknown} value
 */
function withValue(data, keys, value) {
  if (keys.length === 0) return value;
  json.set(at(data, keys.slice(0, -1)), String(keys.at(-1)), value);
  return data;
}
