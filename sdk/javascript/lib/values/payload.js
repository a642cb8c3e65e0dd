// Reads what devices and forms send: numbers as text, null for a missing field, and bare MQTT payloads.
//
// Another reading of a value is tried only after the validator has refused the value itself.

import * as json from "../base/json.js";
import { get, pointerTo, put } from "./places.js";
import { Invalid, placeOf, probe } from "./validators.js";

/** @import { Keys } from "./places.js" */
/** @import { Issue, Validator } from "./validators.js" */

/** @typedef {{ at: Keys, expected?: string }} Refusal */

const NUMBER = /^[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$/i;
const TIME = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{1,3}0*)?(Z|[+-]\d\d:\d\d)$/;
const FORM = /^[^\s=&]+=[^\s&]*(&[^\s=&]+=[^\s&]*)*$/;
const MAX_ROUNDS = 16;

/**
 * Returns data with other readings at the places that the validator refuses. It may still be invalid.
 * @param {Validator} validator
 * @param {unknown} data
 * @param {boolean} [form]
 */
export function repair(validator, data, form) {
  /** @type {Map<string, unknown[]>} */
  const untried = new Map();
  let input = json.copy(data);

  for (let round = 0, changed = true; changed && round < MAX_ROUNDS; round++) {
    const refusals = refusalsOf(probe(validator, input).issues ?? [], input);
    changed = false;

    for (const [pointer, refusal] of new Map(refusals.map((refusal) => [pointerTo(refusal.at), refusal]))) {
      const readings = untried.get(pointer) ?? readingsOf(get(input, refusal.at), refusal, form);
      untried.set(pointer, readings);
      if (readings.length === 0) continue;

      input = put(input, refusal.at, readings.shift());
      changed = true;
    }
  }
  return input;
}

/**
 * Of a union, it returns the places that its closest member refuses.
 * @param {Issue[]} issues
 * @param {unknown} input
 * @returns {Refusal[]}
 */
function refusalsOf(issues, input) {
  return issues.flatMap((issue) => {
    const at = placeOf(issue, input);
    const value = get(input, at);
    if (!json.isObject(value)) return [{ at, expected: issue.expected }];

    const members = Array.isArray(issue.errors) ? issue.errors : [issue.issues ?? []];
    const distance = (/** @type {Refusal[]} */ all) => all.filter((inner) => get(value, inner.at) !== null).length;
    const [closest = []] = members.map((member) => refusalsOf(member, value)).sort((a, b) => distance(a) - distance(b));
    return closest.map((inner) => ({ ...inner, at: [...at, ...inner.at] }));
  });
}

/**
 * The last reading is the one that an error describes.
 * @param {unknown} value
 * @param {Refusal} refusal
 * @param {boolean} [form]
 * @returns {unknown[]}
 */
function readingsOf(value, { at, expected = "" }, form) {
  if (value === null) return [undefined, null];
  if (expected === "bigint" && Number.isSafeInteger(value)) return [BigInt(Number(value))];
  if (typeof value !== "string") return [];
  if (/^date$/i.test(expected) && isTime(value)) return [new Date(value)];
  if (!form) return [];

  const meanings = meaningsOf(value);
  const lists = typeof at.at(-1) === "string" ? [value === "" ? [] : [value]] : [];
  return [...meanings, ...lists, typeof meanings[0] === "number" ? meanings[0] : value];
}

/**
 * Returns what a text may stand for.
 * @param {string} padded
 * @returns {unknown[]}
 */
function meaningsOf(padded) {
  const text = padded.replaceAll("\0", " ").trim();
  if (text === "") return [undefined, null];

  const [meanings, number, whole] = [/** @type {unknown[]} */ ([]), Number(text), /^[+-]?\d+$/.test(text)];
  if (whole ? Number.isSafeInteger(number) : NUMBER.test(text) && Number.isFinite(number)) meanings.push(number);
  if (whole) meanings.push(BigInt(text));
  if (/^(true|on|yes|1)$/i.test(text)) meanings.push(true);
  if (/^(false|off|no|0)$/i.test(text)) meanings.push(false);
  return meanings;
}

/**
 * Date itself would read 30 February as a day in March.
 * @param {string} text
 */
function isTime(text) {
  const day = text.slice(0, 10);
  return TIME.test(text) && !Number.isNaN(Date.parse(text)) && new Date(day).toISOString().startsWith(day);
}

/**
 * Reads the payload of a plain MQTT message in the first form that the validator accepts.
 * @template {{ value: unknown }} R
 * @param {Validator | undefined} validator
 * @param {json.Fields} input
 * @param {(sent: import("./notes.js").Sent) => R} read
 * @returns {R}
 */
export function readPayload(validator, { data: message, payload }, read) {
  /** @type {Invalid[]} */
  const errors = [];
  const attempt = (/** @type {unknown} */ data, options = {}) => {
    try {
      return read({ data, ...options });
    } catch (error) {
      if (error instanceof Invalid) errors.push(error);
      else if (errors.length === 0) throw error;
      return undefined;
    }
  };

  if (typeof message.base64 === "string") {
    const bytes = attempt(Buffer.from(message.base64, "base64"));
    if (bytes) return bytes;
    throw new Invalid("payload: is binary");
  }

  const value = "json" in message ? message.json : message.text;
  const text = message.text ?? payload ?? json.stringify(value ?? null);
  let reading = attempt(value);

  // z.coerce.string() would print the number again, and optional bytes would miss the payload "null".
  if (typeof value === "number" && reading?.value === String(value)) return attempt(text) ?? reading;
  if (validator && (!reading || value === null) && asksForBytes(validator, text))
    return read({ data: Buffer.from(text) });
  if (reading) return reading;

  const quoted = typeof message.json === "string";
  for (const data of quoted ? [] : [text, ...meaningsOf(text)]) reading ??= attempt(data);
  const best = typeof meaningsOf(text)[0] === "number" ? errors[2] : undefined;

  reading ??= attempt(value, { lenient: true });
  if (!reading && !("json" in message) && FORM.test(text.trim())) {
    // Other text must not pass for an object that has only defaults.
    const fields = formFields(text.trim());
    const form = attempt(fields, { lenient: true, form: true });
    if (Object.keys(fields).some((key) => Object.hasOwn(Object(form?.value), key))) reading = form;
  }

  if (reading) return reading;
  throw best ?? errors.at(-1);
}

/**
 * A schema for an object takes a Buffer too, and one that coerces takes anything.
 * @param {Validator} validator
 * @param {string} text
 */
function asksForBytes(validator, text) {
  const accepts = (/** @type {unknown} */ value) => !probe(validator, value).issues;
  return !accepts({ length: text.length }) && !accepts(text) && accepts(Buffer.from(text));
}

/** @param {string} text */
function formFields(text) {
  try {
    text.match(/(%[0-9a-f]{2})+/gi)?.forEach(decodeURIComponent);
  } catch {
    return {}; // URLSearchParams would replace the escapes that are not UTF-8
  }

  /** @type {Map<string, string[]>} */
  const fields = new Map();
  for (const [key, value] of new URLSearchParams(text)) fields.getOrInsert(key, []).push(value);
  return Object.fromEntries([...fields].map(([key, values]) => [key, values.length > 1 ? values : values[0]]));
}
