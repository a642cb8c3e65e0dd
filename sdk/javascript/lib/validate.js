// Validates JSON with the application's validators, through the Standard Schema interface.

import { inspect, isDeepStrictEqual } from "node:util";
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
 * Decodes a value for a workflow, and marks the fields that the validator has filled with defaults.
 * @param {Validator | undefined} validator
 * @param {unknown} value
 * @param {string} path
 */
export function decodeMarked(validator, value, path) {
  const output = decode(validator, value, path);
  if (validator === undefined) return output;

  /** @type {Map<string, boolean>} One verdict for a field of all items of an array, which keeps the cost linear. */
  const verdicts = new Map();
  /** @type {{ value?: any } | undefined} */
  let second;
  eachObject(value, output, [], (input, object, keys) => {
    for (const key of Object.keys(object)) {
      if (Object.hasOwn(input, key) || object[key] === undefined) continue;

      // A default that varies, such as a random ID, must fail the replay.
      second ??= validate(validator, json.copy(value), path);
      if (!isDeepStrictEqual(json.copy(object[key]), json.copy(at(second.value, keys)?.[key]))) continue;

      const field = JSON.stringify([...keys.map((part) => (typeof part === "number" ? 0 : part)), key]);
      if (!verdicts.has(field)) verdicts.set(field, readsField(validator, value, keys, key, object[key]));
      if (verdicts.get(field)) markIfStorable(object, key);
    }
  });
  return output;
}

/**
 * Tells a default from a field that a transform computes, whose value does not depend on an input field of its name.
 * @param {Validator} validator
 * @param {unknown} value
 * @param {(string | number)[]} keys
 * @param {string} key
 * @param {unknown} filled
 */
function readsField(validator, value, keys, key, filled) {
  const probe = json.copy(value);
  json.set(at(probe, keys), key, { probe: true });
  try {
    const result = validate(validator, probe, key);
    return Boolean(result.issues) || !isDeepStrictEqual(json.copy(at(result.value, keys)?.[key]), json.copy(filled));
  } catch {
    return true;
  }
}

/**
 * @param {json.Fields} object
 * @param {string} key
 */
function markIfStorable(object, key) {
  try {
    json.markDefault(object, key);
  } catch {
    // Such a value is refused if it becomes an argument.
  }
}

/**
 * Decodes a state, and keeps the fields that the validator drops for json.encode.
 * @param {Validator} validator
 * @param {unknown} stored
 */
export function decodeState(validator, stored) {
  const state = json.copy(decode(validator, stored, "state")); // a validator may share a default between runs
  eachObject(stored, state, [], (input, object) => {
    const unknown = Object.entries(input).filter(([key]) => !Object.hasOwn(object, key));
    if (unknown.length > 0) json.unknownFields.set(object, Object.fromEntries(unknown));
  });
  return state;
}

/**
 * Visits each object of a validator's output together with the object at the same place in its input.
 * @param {any} input
 * @param {any} output
 * @param {(string | number)[]} keys
 * @param {(input: json.Fields, output: json.Fields, keys: (string | number)[]) => void} visit
 */
function eachObject(input, output, keys, visit) {
  if (Array.isArray(input) && Array.isArray(output) && input.length === output.length) {
    input.forEach((item, i) => typeof item === "object" && eachObject(item, output[i], [...keys, i], visit));
  } else if (json.isObject(input) && json.isObject(output)) {
    visit(input, output, keys);
    for (const [key, item] of Object.entries(input)) {
      if (typeof item === "object" && Object.hasOwn(output, key)) eachObject(item, output[key], [...keys, key], visit);
    }
  }
}

/**
 * @param {any} value
 * @param {(string | number)[]} keys
 */
function at(value, keys) {
  return keys.reduce((inner, key) => inner?.[key], value);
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
