// Reads, writes and compares the places within a value. As in its JSON, a Set is a list, and a Map a list of pairs.

import * as json from "../base/json.js";

/** @typedef {(string | number)[]} Keys */

/**
 * A place at which a validator's output differs from its input.
 * @typedef {object} Change
 * @property {Keys} at
 * @property {any} from
 * @property {any} to
 * @property {any} [holder] The object or list of the output that has the place.
 * @property {json.Fields} [siblings] The fields that a new field's object has lost, from which that field may be made.
 */

/**
 * Returns the type of a primitive, or the name of an object's class.
 * @param {any} value
 * @returns {string}
 */
export function kindOf(value) {
  if (typeof value !== "object") return typeof value;
  if (value === null || Array.isArray(value)) return value ? "array" : "null";

  const prototype = Object.getPrototypeOf(value);
  return prototype && Object.getPrototypeOf(prototype) ? prototype.constructor?.name || "object" : "object";
}

/**
 * Returns the list or the object whose members JSON stores, or undefined for a value that it stores as a whole.
 * @param {any} value
 * @returns {any}
 */
export function partsOf(value) {
  if (typeof value !== "object" || value === null) return undefined;
  if (typeof value.toJSON === "function" || value instanceof Uint8Array) return undefined;
  return value instanceof Map || value instanceof Set ? [...value] : value;
}

/**
 * Visits a value and its parts, except those of a value for which visit returns true. visit must copy keys to keep them.
 * @param {unknown} value
 * @param {(value: any, keys: Keys, holder: any) => unknown} visit
 * @param {Keys} keys
 * @param {unknown} [holder]
 */
export function walk(value, visit, keys = [], holder) {
  const parts = visit(value, keys, holder) === true ? undefined : partsOf(value);
  if (parts === undefined) return;

  for (const key of keysOf(parts)) {
    keys.push(key);
    walk(parts[key], visit, keys, parts);
    keys.pop();
  }
}

/** @param {object} parts */
function keysOf(parts) {
  return Array.isArray(parts) ? parts.keys() : Object.keys(parts);
}

/**
 * @param {any} value
 * @param {Keys} keys
 */
export function get(value, keys) {
  for (const key of keys) {
    const parts = partsOf(value);
    value = parts && Object.hasOwn(parts, key) ? parts[key] : undefined;
  }
  return value;
}

/**
 * Sets a place if its holder exists, and returns the root. undefined removes a field.
 * @param {any} root
 * @param {Keys} keys
 * @param {unknown} value
 * @returns {any}
 */
export function put(root, [key, ...rest], value) {
  if (key === undefined) return value;
  const parts = partsOf(root);
  if (parts === undefined) return root;

  const item = put(get(parts, [key]), rest, value);
  if (item === undefined && !Array.isArray(parts)) delete parts[key];
  else json.set(parts, String(key), item);
  return root instanceof Map ? new Map(parts) : root instanceof Set ? new Set(parts) : root;
}

/**
 * Reports whether two values have the same JSON.
 * @param {unknown} a
 * @param {unknown} b
 */
export function same(a, b) {
  if (typeof a === typeof b && typeof a !== "object") return a === b;
  return a === b || json.canonicalText(a) === json.canonicalText(b);
}

/**
 * Returns what a validator has changed, and the objects from which it has dropped fields.
 * @param {unknown} input
 * @param {unknown} output
 */
export function compare(input, output) {
  /** @type {Change[]} */
  const changes = [];
  /** @type {{ at: Keys, fields: string[], from: json.Fields, to: json.Fields }[]} */
  const drops = [];

  /** @param {Change} place */
  function visit(place) {
    const [{ at }, from, to] = [place, partsOf(place.from), partsOf(place.to)];
    const lists = Array.isArray(from) && Array.isArray(to) && from.length === to.length;
    if (!lists && !(json.isObject(from) && json.isObject(to))) {
      if (!same(place.from, place.to)) changes.push(place);
      return;
    }

    const fields = lists
      ? []
      : Object.keys(from).filter((key) => !Object.hasOwn(to, key) && get(from, [key]) !== undefined);
    if (fields.length > 0) drops.push({ at, fields, from, to });

    for (const key of keysOf(to)) {
      const given = get(from, [key]);
      if (isPlainCopy(given, Object(to)[key])) continue;

      const mayBeRenamed = given === undefined && fields.length > 0;
      const siblings = mayBeRenamed ? Object.fromEntries(fields.map((name) => [name, get(from, [name])])) : undefined;
      visit({ at: [...at, key], from: given, to: Object(to)[key], holder: to, siblings });
    }
  }

  if (!isPlainCopy(input, output)) visit({ at: [], from: input, to: output });
  return { changes, drops };
}

/**
 * Is the fast path for a validator that changes nothing. It may miss an equality.
 * @param {any} a
 * @param {any} b
 * @returns {boolean}
 */
export function isPlainCopy(a, b) {
  if (a === b) return true;
  if (Array.isArray(a)) return Array.isArray(b) && a.length === b.length && a.every((x, i) => isPlainCopy(x, b[i]));
  if (a?.constructor !== Object || b?.constructor !== Object) return false;

  const keys = Object.keys(a);
  for (const key of keys) if (!Object.hasOwn(b, key) || !isPlainCopy(a[key], b[key])) return false;
  return keys.length === Object.keys(b).length;
}

/**
 * Returns a test of whether a place is one of these, is within one or contains one.
 * @param {Keys[]} places
 * @returns {(keys: Keys) => boolean}
 */
export function touching(places) {
  if (places.length === 0) return () => false;

  const prefixes = (/** @type {Keys} */ keys) => keys.map((_, i) => pointerTo(keys.slice(0, i)));
  const [exact, above] = [new Set(places.map(pointerTo)), new Set(places.flatMap(prefixes))];
  return (/** @type {Keys} */ keys) =>
    above.has(pointerTo(keys)) || [...prefixes(keys), pointerTo(keys)].some((pointer) => exact.has(pointer));
}

/** @param {Keys} keys */
export function pointerTo(keys) {
  return keys.map((key) => `/${String(key).replaceAll("~", "~0").replaceAll("/", "~1")}`).join("");
}
