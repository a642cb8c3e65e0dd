// Prepares the data that a client sends, and checks that JSON keeps it.

import * as json from "../base/json.js";
import { warn } from "../base/warnings.js";

/**
 * Returns the JSON text. If a part would change, it warns, or throws for a strict client.
 * @param {unknown} data
 * @param {boolean} strict
 */
export function prepare(data, strict) {
  const text = json.stringify(json.encode(data));

  const change = changeOf(data);
  if (change && strict) throw new TypeError(`data${change}`);
  if (change) warn(`client: data${change}. With { strict: true }, a client throws instead of sending it`);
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
