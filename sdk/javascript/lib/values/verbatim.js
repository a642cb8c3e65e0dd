// Recognizes in one pass a state that its validator would not change. Such a state needs no copies and no notes.
//
// A test may always say no, which leaves the decision to the validator.

import { probe } from "./validators.js";

/**
 * With sort, it gives fields the order that they would have in the validator's output.
 * @typedef {(value: any, sort?: boolean) => boolean} Test
 */

const MAX_DEPTH = 100;

/**
 * Reports whether JSON stores a value without a change of type.
 * @param {any} value
 * @returns {boolean}
 */
export function isPlain(value, depth = 0) {
  if (typeof value !== "object" || value === null) return isScalar(value);
  if (depth > MAX_DEPTH) return false;

  if (isList(value)) {
    for (let i = 0; i < value.length; i++) if (!isScalar(value[i]) && !isPlain(value[i], depth + 1)) return false;
    return true;
  }

  if (!isRecord(value)) return false;
  for (const key of Object.keys(value)) {
    const item = value[key];
    if (!isScalar(item) && !(item === undefined ? depth > 0 : isPlain(item, depth + 1))) return false;
  }
  return true;
}

/** @param {unknown} value */
function isScalar(value) {
  if (typeof value === "number") return Number.isFinite(value) && !Object.is(value, -0);
  return typeof value === "string" || typeof value === "boolean" || value === null;
}

/** @param {unknown} value */
function isList(value) {
  return Array.isArray(value) && !("toJSON" in value);
}

/** @param {unknown} value */
function isRecord(value) {
  return typeof value === "object" && value !== null && Object.getPrototypeOf(value) === Object.prototype;
}

/**
 * Returns a test for the plain values that a schema accepts as they are. Only a schema of zod 4 that is not recursive
 * and converts nothing has one.
 * @param {any} schema
 * @param {unknown[]} outer The schemas that contain it.
 * @returns {Test | undefined}
 */
export function verbatimTest(schema, outer = []) {
  const def = schema?._zod?.def;
  if (!def || def.coerce || outer.includes(schema)) return undefined;

  /** @type {any[]} */
  const checks = (def.checks ?? []).map((/** @type {any} */ check) => check._zod.def);
  const inner = (/** @type {unknown} */ part) => verbatimTest(part, [...outer, schema]);
  /** @type {Test} */
  const validated = (value) => isScalar(value) && probe(schema, value).value === value;

  const { type } = def;
  if (["string", "number", "boolean"].includes(type)) {
    if (checks.some(({ check }) => check === "overwrite")) return undefined;
    return checks.length > 0 || def.check ? validated : (value) => typeof value === type && isScalar(value);
  }
  if (type === "array") return listTest(inner(def.element), checks);
  if (checks.length > 0) return undefined;

  if (["enum", "literal", "null"].includes(type)) return validated;
  if (type === "any" || type === "unknown") return (value) => isPlain(value);
  if (type === "optional" || type === "default" || type === "prefault") return inner(def.innerType);
  if (type === "union") return def.options.every(inner) ? validated : undefined;
  if (type === "object") return def.catchall && !isInert(def.catchall) ? undefined : objectTest(def.shape, inner);
  if (type === "record" && def.keyType._zod.def.type === "string") {
    return recordTest(inner(def.keyType), inner(def.valueType));
  }

  const test = type === "nullable" ? inner(def.innerType) : undefined;
  return test && ((value, sort) => value === null || test(value, sort));
}

/** @param {any} catchall */
function isInert(catchall) {
  return ["never", "unknown"].includes(catchall._zod.def.type);
}

/**
 * @param {Test | undefined} test
 * @param {any[]} checks
 * @returns {Test | undefined}
 */
function listTest(test, checks) {
  if (!test || checks.some(({ check }) => check !== "min_length" && check !== "max_length")) return undefined;

  return (value, sort) => {
    if (!isList(value)) return false;
    for (let i = 0; i < value.length; i++) if (!test(value[i], sort)) return false;
    return checks.every(({ minimum = 0, maximum = Infinity }) => value.length >= minimum && value.length <= maximum);
  };
}

/**
 * @param {Test | undefined} testKey
 * @param {Test | undefined} test
 * @returns {Test | undefined}
 */
function recordTest(testKey, test) {
  if (!testKey || !test) return undefined;

  // zod drops the first of these fields, and may take an object with the second for an instance.
  return (value, sort) => {
    if (!isRecord(value) || Object.hasOwn(value, "__proto__") || Object.hasOwn(value, "constructor")) return false;
    return Object.keys(value).every((key) => testKey(key) && test(value[key], sort));
  };
}

/**
 * @param {Record<string, any>} shape
 * @param {(schema: unknown) => Test | undefined} inner
 * @returns {Test | undefined}
 */
function objectTest(shape, inner) {
  const names = Object.keys(shape);
  const tests = names.flatMap((name) => inner(shape[name]) ?? []);
  if (tests.length < names.length || names.some((name) => name in Object.prototype)) return undefined;

  const optional = names.map((name) => {
    return shape[name]._zod.def.type === "optional" && probe(shape[name], undefined).value === undefined;
  });

  return (value, sort) => {
    if (!isRecord(value)) return false;

    const keys = Object.keys(value);
    let count = 0;
    let sorted = true;
    for (let i = 0; i < names.length; i++) {
      const item = value[names[i]];
      if (item === undefined && optional[i]) continue;
      if (!tests[i](item, sort)) return false;
      if (keys[count++] !== names[i]) sorted = false;
    }

    if (count !== keys.length) return false;
    if (sort && !sorted) sortFields(value, names);
    return true;
  };
}

/**
 * @param {Record<string, unknown>} object
 * @param {string[]} names
 */
function sortFields(object, names) {
  for (const name of names) {
    const item = object[name];
    delete object[name];
    if (item !== undefined) object[name] = item;
  }
}
