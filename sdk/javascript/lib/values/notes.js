// Notes say what the JSON of a value does not: the types that it has had, and the inputs from which it was converted.
//
// A note never skips a validator. It only offers another input for a place, and the reader takes that input if its own
// validator makes the sent value from it. So a transform takes effect once, and the two sides need not share a schema.

import * as json from "../base/json.js";
import { get, kindOf, put, same, touching, walk } from "./places.js";
import { completeUnions } from "./schemas.js";
import { placeOf, probe } from "./validators.js";

/** @import { Keys } from "./places.js" */
/** @import { Validator } from "./validators.js" */

/**
 * @typedef {object} Note
 * @property {Keys} at
 * @property {string} [type] What the place has had, such as "Date".
 * @property {{ value?: unknown, siblings?: json.Fields }} [from] The input from which a validator has made the place.
 * @property {Note[]} [types] The notes for the types in from.
 * @property {boolean} [guess] An SDK before 0.7.0 has only found that the place equals that output.
 * @property {boolean} [substitute] In a state: from is any valid input, because none is known to give the value.
 * @property {boolean} [own] The app has sent the value to itself, so a validator must not change it.
 */

/**
 * @typedef {object} Sent
 * @property {unknown} data
 * @property {Note[]} [notes]
 * @property {boolean} [lenient] It may come from a device or a model, whose habits are tolerated.
 * @property {boolean} [form] Its fields are text, whatever they mean.
 * @property {boolean} [legacy] The validator alone decides, as in the journals before version 4.
 */

const TYPES = "postrider/types";
const VALUE = "postrider/value";

/** @type {Note} */
export const OWN = { at: [], own: true };

export const JSON_KINDS = new Set(["string", "number", "boolean", "null", "array", "object"]);
const MAX_ROUNDS = 16;

/** @type {Record<string, (stored: any) => unknown>} */
const REVIVERS = {
  Date: (text) => new Date(text),
  Buffer: (text) => Buffer.from(text, "base64"),
  Uint8Array: (text) => new Uint8Array(Buffer.from(text, "base64")),
  Map: (pairs) => new Map(pairs),
  Set: (items) => new Set(items),
  URL: (text) => new URL(text),
  bigint: BigInt,
  undefined: () => undefined,
};

/**
 * Returns a note for each place that JSON would give back as another type.
 * @param {unknown} value
 */
export function typeNotes(value) {
  /** @type {Note[]} */
  const notes = [];
  walk(value, (item, keys, holder) => {
    if (typeof item === "string" || (typeof item === "number" && item !== 0)) return;

    const type = Object.is(item, -0) ? "-0" : kindOf(item);
    if (JSON_KINDS.has(type) || (item === undefined && !Array.isArray(holder))) return;
    if (type !== "bigint" || Number.isSafeInteger(Number(item))) notes.push({ at: [...keys], type });
  });
  return notes;
}

/**
 * @param {Keys} at
 * @param {unknown} value
 * @param {json.Fields} [siblings]
 * @returns {Note}
 */
export function inputNote(at, value, siblings) {
  const from = { value, siblings };
  return { at, from: json.encode(from, "typed"), ...json.withoutEmpty({ types: typeNotes(from) }) };
}

/**
 * Returns the notes in the types of an input or an entry. Any agent may have written them.
 * @param {any} types
 * @returns {Note[] | undefined}
 */
export function notesIn(types) {
  return Array.isArray(types?.js) ? types.js.filter((/** @type {any} */ note) => Array.isArray(note?.at)) : undefined;
}

/**
 * Adds notes to a state, to arguments or to a result. Data that has a reserved member is wrapped, and so stays data.
 * @param {any} data
 * @param {Note[]} notes
 */
export function attach(data, notes) {
  const has = (/** @type {string} */ key) => json.isObject(data) && Object.hasOwn(data, key);
  if (notes.length === 0 && !has(TYPES)) return data;

  const wrapped = !json.isObject(data) || has(TYPES) || has(VALUE);
  return { ...(wrapped ? { [VALUE]: data } : data), [TYPES]: { js: notes } };
}

/**
 * @param {any} stored
 * @returns {{ data: any, notes: Note[] }}
 */
export function detach(stored) {
  const notes = notesIn(stored?.[TYPES]);
  if (notes === undefined) return { data: stored, notes: [] };
  return { data: VALUE in stored ? stored[VALUE] : put({ ...stored }, [TYPES], undefined), notes };
}

/**
 * Returns a copy of data with the types and the inputs of notes.
 * @param {unknown} data
 * @param {Note[]} notes
 * @returns {any}
 */
export function apply(data, notes) {
  const innerFirst = notes.toSorted((a, b) => b.at.length - a.at.length || Number(!a.type) - Number(!b.type));

  let result = json.copy(data);
  for (const { at, type, from, types } of innerFirst) {
    if (get(data, at) === undefined) continue;

    const input = from ? apply(from, notesIn({ js: types }) ?? []) : { value: revive(get(result, at), type) };
    result = put(result, at, input.value);
    for (const [key, item] of Object.entries(input.siblings ?? {}))
      result = put(result, [...at.slice(0, -1), key], item);
  }
  return result;
}

/** @param {unknown} stored */
function revive(stored, type = "") {
  try {
    return Object.hasOwn(REVIVERS, type) ? REVIVERS[type](stored) : stored;
  } catch {
    return stored; // migrate has changed the place
  }
}

/**
 * Chooses the notes with which a validator gives back what was sent, and returns its input. A type is restored only
 * if the validator needs it, so z.any() leaves a Date as text.
 * @param {Validator} validator
 * @param {unknown} data
 * @param {Note[]} notes
 * @param {(input: unknown) => unknown} [repair] Gets each input first.
 * @returns {{ input: unknown, used: Note[] }}
 */
export function choose(validator, data, notes, repair = (input) => input) {
  const used = new Set(notes.filter((note) => note.from));
  const untried = new Set(notes.filter((note) => Object.hasOwn(REVIVERS, note.type ?? "")));
  const types = [...untried];

  for (let round = 0; round < MAX_ROUNDS && notes.length > 0; round++) {
    const input = repair(apply(data, [...used]));
    const { value, issues } = probe(validator, input);
    if (!issues) completeUnions(validator, input, value);

    const output = json.storable(value, "typed") ?? value;
    const refused = touching(issues?.map((issue) => placeOf(issue, input)) ?? []);
    const differs = (/** @type {Keys} */ at) => !same(get(output, at), get(data, at));
    const wrong = [...used].filter(({ at, from }) => (issues ? refused(at) : from && differs(at)));
    const needed = [...untried].filter(({ at, type }) => {
      return issues ? refused(at) : differs(at) && [type, "undefined"].includes(kindOf(get(value, at)));
    });

    // An issue may concern a whole object, so the least likely notes go first.
    const depth = wrong.reduce((most, { at }) => Math.max(most, at.length), 0);
    const suspects = [
      wrong.filter((n) => n.guess),
      wrong.filter((n) => n.from),
      wrong.filter((n) => n.at.length === depth),
    ];
    if (needed.length > 0) needed.forEach((note) => untried.delete(note) && used.add(note));
    else if (wrong.length > 0) suspects.find(({ length }) => length > 0)?.forEach((note) => used.delete(note));
    else if (!issues) return { input, used: [...used] };
    else {
      // With its type, a value that is out of bounds gets the right message.
      const typed = apply(data, [...new Set([...used, ...types.filter((note) => !untried.has(note))])]);
      return { input: probe(validator, typed).issues ? typed : input, used: [] };
    }
  }
  return { input: data, used: [] };
}
