// Validates JSON with the application's validators, through the Standard Schema interface.

import { inspect } from "node:util";
import * as json from "./json.js";

/**
 * A validator that implements Standard Schema, such as a zod schema. T is the type of its output.
 * @template [T=any]
 * @typedef {{ readonly "~standard": {
 *   readonly validate: (value: unknown) => unknown,
 *   readonly types?: { readonly output: T } | undefined,
 * } }} Validator
 */

/** A value does not have its declared type. The message names the field. */
export class Invalid extends Error {}

/**
 * @param {any} value
 * @returns {value is Validator}
 */
export function isValidator(value) {
  return typeof value?.["~standard"]?.validate === "function";
}

/**
 * @param {string} what
 * @param {unknown} value
 */
export function optionalValidator(what, value) {
  if (value === undefined || isValidator(value)) return value;
  throw new TypeError(`${what} must be a Standard Schema validator, such as a zod schema`);
}

/**
 * Refuses options that would be ignored.
 * @template T
 * @param {string} what
 * @param {T} options
 * @param {string[]} known
 */
export function checkOptions(what, options, known) {
  if (!json.isObject(options) || options instanceof Date || isValidator(options)) {
    throw new TypeError(`the options of ${what} must be an object with some of: ${known.join(", ")}`);
  }
  for (const key of Object.keys(options)) {
    if (!known.includes(key)) throw new TypeError(`${what} has no option ${key}; it has ${known.join(", ")}`);
  }
  return /** @type {T} */ (options);
}

/**
 * @param {string} what
 * @param {unknown} value
 */
export function checkText(what, value) {
  if (typeof value === "string" && value) return value;
  throw new TypeError(`the ${what} must be a string that is not empty, not ${inspect(value)}`);
}

/**
 * @param {Validator} validator
 * @param {unknown} value
 * @param {string} path
 * @returns {{ value?: any, issues?: { message: string, path?: any[] }[] }}
 */
export function validate(validator, value, path) {
  const result = /** @type {any} */ (validator["~standard"].validate(value));
  if (typeof result.then !== "function") return result;

  result.then(undefined, () => {});
  throw new TypeError(`the validator of ${path} is async, or has thrown; do async checks in a tool or in ctx.run`);
}

/**
 * Returns the validator's output, or throws Invalid. The result shares nothing with the value.
 * @param {Validator | undefined} validator
 * @param {unknown} value
 * @param {string} path
 * @returns {any}
 */
export function decode(validator, value, path) {
  if (validator === undefined) return json.copy(value);

  let result = validate(validator, json.copy(value), path);
  if (result.issues && value === null) {
    const absent = validate(validator, undefined, path); // JSON has only null for a value that was left out
    if (!absent.issues) result = absent;
  }
  if (!result.issues) return result.value;

  const [issue] = result.issues;
  const keys = Array.from(issue?.path ?? [], (part) => (json.isObject(part) ? part.key : part));
  const inner = keys.map((key) => (typeof key === "number" ? `[${key}]` : `.${String(key)}`)).join("");
  throw new Invalid(`${path}${inner}: ${issue?.message ?? "is invalid"}`);
}

/**
 * Decodes a state, and keeps the fields that the validator drops for json.encode.
 * @param {Validator} validator
 * @param {unknown} stored
 */
export function decodeState(validator, stored) {
  const state = json.copy(decode(validator, stored, "state")); // a validator may share a default between runs
  eachObject(stored, state, (input, object) => {
    const unknown = Object.entries(input).filter(([key]) => !Object.hasOwn(object, key));
    if (unknown.length > 0) json.unknownFields.set(object, Object.fromEntries(unknown));
  });
  return state;
}

/**
 * Visits each object of a validator's output together with the object at the same place in its input.
 * @param {any} input
 * @param {any} output
 * @param {(input: json.Fields, output: json.Fields) => void} visit
 */
function eachObject(input, output, visit) {
  if (Array.isArray(input) && Array.isArray(output) && input.length === output.length) {
    input.forEach((item, i) => typeof item === "object" && eachObject(item, output[i], visit));
  } else if (json.isObject(input) && json.isObject(output)) {
    visit(input, output);
    for (const [key, item] of Object.entries(input)) {
      if (typeof item === "object" && Object.hasOwn(output, key)) eachObject(item, output[key], visit);
    }
  }
}

/**
 * Describes what a validator accepts, if it implements Standard JSON Schema and can express that.
 * @param {any} validator
 * @param {string} pointer The place of the result in the enclosing schema, to which its references must be relative.
 * @returns {json.Fields}
 */
export function jsonSchema(validator, pointer) {
  try {
    const described = { ...validator["~standard"].jsonSchema.input({ target: "draft-2020-12" }), $schema: undefined };
    return JSON.parse(JSON.stringify(described), (key, value) =>
      key === "$ref" && typeof value === "string" && value.startsWith("#") ? pointer + value.slice(1) : value,
    );
  } catch {
    return {};
  }
}
