// Prepares the data that a client sends, and checks that JSON keeps it.

import * as json from "../base/json.js";

/**
 * Returns the JSON text. It throws if a part would change.
 * @param {unknown} data
 */
export function prepare(data) {
  const text = json.stringify(json.encode(data));

  const change = changeOf(data);
  if (change) throw new TypeError(`data${change}`);
  return text;
}

/**
 * Returns the path and the kind of the first change. The app's validator restores a Date or a BigInt.
 * @param {unknown} value
 * @returns {string | undefined}
 */
function changeOf(value) {
  if (typeof value !== "object" || value === null || value instanceof Date) return undefined;

  const isArray = Array.isArray(value);
  if (!isArray && !isPlain(value)) return ` loses its class ${value.constructor.name} in JSON; send plain values`;

  for (const [key, item] of isArray ? value.entries() : Object.entries(value)) {
    const change = isArray && item === undefined ? " changes from undefined to null in JSON" : changeOf(item);
    if (change) return json.pathText([key]) + change;
  }
  return undefined;
}

/**
 * The prototype is another one for an object from another realm, or from a parser of queries.
 * @param {object} object
 */
function isPlain(object) {
  return (Object.getPrototypeOf(object)?.constructor?.name ?? "Object") === "Object";
}
