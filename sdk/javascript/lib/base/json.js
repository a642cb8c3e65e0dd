// JSON in which integers beyond 2^53 are BigInts.

import crypto from "node:crypto";
import { withStack } from "./stack.js";

/** @typedef {Record<string, any>} Fields */
/** @typedef {"typed" | "state" | "exact" | "canonical"} Mode */

/**
 * The type that a value has after it was stored as JSON.
 * @template T
 * @typedef {unknown extends T ? T
 *   : T extends string | number | bigint | boolean | null ? T
 *   : T extends Uint8Array ? string
 *   : T extends { toJSON(): infer J } ? J
 *   : T extends object ? { [K in keyof T]: Stored<T[K]> | Extract<T[K], undefined> }
 *   : null} Stored
 */

// Matches every number that a double may not hold, and a few strings.
const LONG_NUMBER = /(?:^|[:,[])\s*-?(?:\d{16}|[\d.]+[eE]\+?\d{3})/;

// In an object, one of these matches if that does. With the digits written out, V8 searches several times faster.
const MANY_DIGITS = new RegExp(`[^.\\d]${"\\d".repeat(16)}`);
const LONG_EXPONENT = /[\d.][eE][+\d]\d\d/;

const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

// While the built-in parser works, such a number is a string with this prefix.
const MARK = crypto.randomUUID();

const { rawJSON } = /** @type {any} */ (JSON);

export const CHECKSUM_LENGTH = 12;

// A node accepts 10,000 levels, which would overflow the stack. The Python SDK has the same limit.
const MAX_DEPTH = 900;
export const TOO_DEEP = `the input is nested more than ${MAX_DEPTH} levels deep`;

/** Stands for a long string in a canonical text, which otherwise has no control characters. */
export const OMITTED = "\0";
const LONG_STRING = 256;

/**
 * The fields that a validator has filled with defaults, each with its canonical text. The key is a symbol, so that a copy
 * such as {...order} has it too. Frozen objects are in the map.
 */
const DEFAULTS = Symbol("postrider.defaults");
/** @type {WeakMap<object, Map<string, string>>} */
const frozenDefaults = new WeakMap();

/**
 * The stored fields of the objects in a state that its validator does not know.
 * @type {WeakMap<object, Fields>}
 */
export const unknownFields = new WeakMap();

/**
 * Parses JSON. A number that is neither an integer nor within the range of a double becomes a string.
 * @param {string} text
 * @returns {any}
 */
export function parse(text) {
  const value = JSON.parse(text);
  if (!mayHaveLongNumber(text)) return value;

  const marked = text.replace(TOKEN, (token) => {
    if (token[0] === '"') return token;
    if (/^-?\d+$/.test(token)) return Number.isSafeInteger(Number(token)) ? token : `"${MARK}${token}"`;
    return Number.isFinite(Number(token)) ? token : `"${token}"`;
  });
  return marked === text ? value : unmark(JSON.parse(marked));
}

/** @param {string} text */
function mayHaveLongNumber(text) {
  return (text[0] !== "{" || MANY_DIGITS.test(text) || LONG_EXPONENT.test(text)) && LONG_NUMBER.test(text);
}

/**
 * Does not recurse, so that an input that is too deep can be parsed and then refused.
 * @param {any} value
 */
function unmark(value) {
  /** @type {Fields[]} */
  const parents = [{ value }];
  for (const parent of parents) {
    for (const key of Object.keys(parent)) {
      const item = parent[key];
      if (typeof item === "object" && item !== null) parents.push(item);
      else if (typeof item === "string" && item.startsWith(MARK)) parent[key] = BigInt(item.slice(MARK.length));
    }
  }
  return parents[0].value;
}

/**
 * @param {unknown} input
 * @returns {boolean}
 */
export function isTooDeep(input, levels = MAX_DEPTH) {
  if (typeof input !== "object" || input === null) return false;
  return levels === 0 || Object.values(input).some((item) => isTooDeep(item, levels - 1));
}

/**
 * Prints a value that has only JSON types. A large double gets an exponent, so that it is not read back as a BigInt.
 * @param {unknown} value
 */
export function stringify(value) {
  try {
    const text = JSON.stringify(value);
    if (!mayHaveLongNumber(text) && !("toJSON" in BigInt.prototype)) return text;
  } catch {
    // The value has a BigInt.
  }

  return JSON.stringify(value, function (key) {
    const item = this[key];
    if (typeof item === "bigint") return rawJSON(String(item));
    return Number.isInteger(item) && !Number.isSafeInteger(item) ? rawJSON(item.toExponential()) : item;
  });
}

/**
 * @param {unknown} value
 * @returns {value is Fields}
 */
export function isObject(value) {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/**
 * Sets a field, even if its name is __proto__.
 * @param {Fields} object
 * @param {string} key
 * @param {unknown} value
 */
export function set(object, key, value) {
  if (key !== "__proto__") object[key] = value;
  else Object.defineProperty(object, key, { value, enumerable: true, writable: true, configurable: true });
}

/**
 * Leaves out the fields that are missing, false or empty.
 * @param {Fields} fields
 * @returns {Fields}
 */
export function withoutEmpty(fields) {
  /** @type {Fields} */
  const present = {};
  for (const key of Object.keys(fields)) {
    const value = fields[key];
    const size = Array.isArray(value) ? value.length : isObject(value) ? Object.keys(value).length : value;
    if (size) present[key] = value;
  }
  return present;
}

/**
 * Copies arrays, maps, sets, plain objects, dates and bytes. Instances of other classes are shared.
 * @param {any} value
 * @returns {any}
 */
export function copy(value) {
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) return value.map(copy);
  if (value instanceof Date) return new Date(value);
  if (value instanceof Uint8Array) return Uint8Array.prototype.slice.call(value);

  const prototype = Object.getPrototypeOf(value);
  if (prototype === Map.prototype || prototype === Set.prototype) return new prototype.constructor(copy([...value]));
  if (prototype !== Object.prototype) return value;

  const result = {};
  for (const key of Object.keys(value)) set(result, key, copy(value[key]));
  return result;
}

/**
 * Returns a copy of a value that has only JSON types.
 *
 * The mode "typed" is for a value that travels with notes, and turns a Map or a Set into a list. "state" also keeps unknown
 * fields. "canonical" instead leaves out the fields that still have the default from a validator, so that a new optional
 * field does not change a checksum. "exact" refuses values that would be read back as another type.
 * @param {any} value
 * @param {Mode} [mode]
 * @param {(string | number)[]} keys The value's place, for errors.
 * @returns {any}
 */
export function encode(value, mode, keys = []) {
  if (value === undefined || value === null) return null;
  if (typeof value === "string" || typeof value === "boolean") return value;
  if (typeof value === "bigint") return Number.isSafeInteger(Number(value)) ? Number(value) : value;
  if (typeof value === "number") {
    if (!Number.isFinite(value)) throw unstorable(value, mode, keys);
    return value;
  }
  if (Array.isArray(value)) {
    const items = [];
    for (let i = 0; i < value.length; i++) items.push(encodePart(value[i], mode, keys, i));
    return items;
  }

  const prototype = Object.getPrototypeOf(value);
  if (prototype !== Object.prototype && prototype !== null) {
    // A test runner may run the application in another realm, whose plain objects have another prototype.
    if (mode === "exact" && Object.getPrototypeOf(prototype) !== null) throw unstorable(value, mode, keys);
    if (value instanceof Uint8Array) return Buffer.from(value).toString("base64");
    if (value instanceof Date && Number.isNaN(value.getTime())) throw unstorable(NaN, mode, keys);
    if (value instanceof Date) return value.toISOString();
    if (typeof value.toJSON === "function") return encode(value.toJSON(), mode, keys);
    if (mode && (value instanceof Map || value instanceof Set)) return encode([...value], mode, keys);
    if (Object.prototype.toString.call(value) !== "[object Object]") throw unstorable(value, mode, keys);
  }

  const result = mode === "state" ? { ...unknownFields.get(value) } : {};
  const defaults = mode === "canonical" ? (value[DEFAULTS] ?? frozenDefaults.get(value)) : undefined;
  for (const key of Object.keys(value)) {
    if (value[key] === undefined) continue;
    if (defaults?.has(key) && defaults.get(key) === canonicalText(value[key])) continue;
    set(result, key, encodePart(value[key], mode, keys, key));
  }
  return result;
}

/**
 * @param {unknown} value
 * @param {Mode | undefined} mode
 * @param {(string | number)[]} keys
 * @param {string | number} key
 */
function encodePart(value, mode, keys, key) {
  keys.push(key);
  const encoded = encode(value, mode, keys);
  keys.pop();
  return encoded;
}

/**
 * Writes a place as in .items[1].name.
 * @param {unknown[]} keys
 */
export function pathText(keys) {
  return keys.map((key) => (typeof key === "number" ? `[${key}]` : `.${String(key)}`)).join("");
}

/**
 * Returns a text that is the same for all values with the same JSON, or undefined for a value that has none.
 * @param {unknown} value
 */
export function canonicalText(value) {
  const stored = value === undefined ? undefined : storable(value, "typed");
  return stored === undefined ? undefined : canonical(stored);
}

/**
 * Is like encode, but returns undefined for a value that has no JSON form.
 * @param {unknown} value
 * @param {Mode} [mode]
 */
export function storable(value, mode) {
  try {
    return encode(value, mode);
  } catch {
    return undefined;
  }
}

/**
 * @param {any} value
 * @param {Mode | undefined} mode
 * @param {unknown[]} keys
 */
function unstorable(value, mode, keys) {
  let advice = mode === "exact" && typeof value === "object" ? " without a validator that restores it" : "";
  if (typeof value.then === "function") advice = "; is an await missing?";
  if (value instanceof Set) advice = "; convert it with [...set]";
  if (value instanceof Map) advice = "; convert it with Object.fromEntries(map)";

  const what = typeof value === "number" ? value : `a value of type ${value.constructor?.name}`;
  const where = keys.length > 0 ? ` (at ${pathText(keys).replace(/^\./, "")})` : "";
  const message = `${what} cannot be stored as JSON${advice}${where}`;
  return withStack(() => new TypeError(message));
}

/**
 * Notes that a field has its default, which checksums leave out.
 * @param {any} object
 * @param {string} key
 */
export function markDefault(object, key) {
  const defaults = new Map(object[DEFAULTS] ?? frozenDefaults.get(object));
  defaults.set(key, canonical(encode(object[key])));
  if (!Reflect.set(object, DEFAULTS, defaults)) frozenDefaults.set(object, defaults);
}

/**
 * Identifies an operation's arguments. Checksums are stored in journals, so the result must never change.
 * @param {unknown} value
 */
export function checksum(value) {
  return sha256(canonical(encode(value, "canonical"))).slice(0, CHECKSUM_LENGTH);
}

/**
 * @param {string} text
 * @returns {string}
 */
export function sha256(text) {
  return crypto.hash("sha256", text);
}

/**
 * Prints a value that has only JSON types in the form that is the same in all languages.
 * @param {any} value
 * @param {string[]} [omitted] Gets the long strings, which the text then leaves out.
 * @returns {string}
 */
export function canonical(value, omitted) {
  if (typeof value === "string") {
    return value.length >= LONG_STRING && omitted?.push(value) ? OMITTED : JSON.stringify(value);
  }
  if (Number.isSafeInteger(value)) return String(value);
  if (typeof value === "bigint" || Number.isInteger(value)) return String(BigInt(value));
  if (typeof value === "number") {
    const bytes = Buffer.alloc(8);
    bytes.writeDoubleBE(value);
    return `"float:${bytes.toString("hex")}"`;
  }
  if (Array.isArray(value)) return `[${value.map((item) => canonical(item, omitted)).join(",")}]`;
  if (!isObject(value)) return JSON.stringify(value);

  const keys = Object.keys(value).sort(byCodePoint);
  return `{${keys.map((key) => `${JSON.stringify(key)}:${canonical(value[key], omitted)}`).join(",")}}`;
}

/**
 * @param {string} a
 * @param {string} b
 */
export function byCodePoint(a, b) {
  for (let i = 0; ; i++) {
    const difference = (a.codePointAt(i) ?? -1) - (b.codePointAt(i) ?? -1);
    if (difference !== 0 || i >= a.length) return difference;
  }
}
