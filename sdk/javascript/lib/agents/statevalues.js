// Reads a state that was stored under a converting validator, without running its transforms again.
//
// Only a state from an SDK before 0.7.0 needs this, or one from before the validator had the transform.

import * as json from "../base/json.js";
import { apply, inputNote } from "../values/notes.js";
import { compare, get, kindOf, put, same, touching } from "../values/places.js";
import { transformAt } from "../values/schemas.js";
import { Changed, invalid, placeOf, probe } from "../values/validators.js";
import { Reading } from "../values/values.js";

/** @import { Note } from "../values/notes.js" */
/** @import { Change, Keys } from "../values/places.js" */
/** @import { Validator } from "../values/validators.js" */

/**
 * @typedef {object} StateReading
 * @property {Reading} reading
 * @property {Change[]} kept The places without a known input, which have the stored value and not the validator's.
 * @property {boolean} [converts] The validator alone does not give the state back.
 */

/**
 * @param {Validator} validator
 * @param {unknown} stored
 * @param {Note[]} notes
 * @returns {StateReading}
 */
export function readState(validator, stored, notes) {
  const substitutes = notes.filter((note) => note.substitute && get(stored, note.at) !== undefined);
  const substituted = touching(substitutes.map(({ at }) => at));
  const data = substitutes.length > 0 ? apply(stored, substitutes) : stored;
  const reading = new Reading(validator, { data, notes: notes.filter(({ at }) => !substituted(at)) }, "state");
  reading.value = json.copy(reading.value); // a validator may share a default between runs
  reading.verbatim &&= substitutes.length === 0;
  if (reading.verbatim) return { reading, kept: [] };

  const changes = compare(reading.input, reading.value).changes.filter(({ at, from, to }) => {
    return kindOf(from) === kindOf(to) && !substituted(at) && !same(to, get(stored, at));
  });
  const kept = unstable(validator, reading.input, changes).filter((change) => !shortensText(change));

  const typed =
    substitutes.length > 0
      ? apply(
          stored,
          notes.filter((note) => note.type),
        )
      : stored;
  for (const { at, from } of kept) reading.value = put(reading.value, at, json.copy(from));
  for (const { at } of substitutes) reading.value = put(reading.value, at, get(typed, at));
  reading.used.push(...notes.filter((note) => note.substitute || (note.type && substituted(note.at))));

  for (const { at } of [...kept, ...substitutes]) checkOutput(validator, reading.value, at);
  return { reading, kept };
}

/**
 * Returns the notes with which converted values can be stored again. It throws Changed for one that migrate
 * has made.
 * @param {StateReading} read
 * @param {unknown} stored
 * @param {unknown} original Before migrate.
 * @param {boolean} [refuse] Throws for the others too.
 */
export function keepConverted({ reading, kept }, stored, original, refuse) {
  const { changes } = reading.differences(stored);
  const retyped = changes.filter(({ from, to }) => kindOf(from) !== kindOf(to));
  const notes = [...reading.used.filter((note) => note.from), ...retyped.map(({ at, from }) => inputNote(at, from))];

  checkUntouched([...kept, ...changes], stored, original);
  if (refuse) checkUntouched([...kept, ...notes], stored, undefined);
  return notes;
}

/**
 * Throws Changed if a place that the validator converts has got a new value.
 * @param {{ at: Keys }[]} converted
 * @param {unknown} now
 * @param {unknown} before
 */
export function checkUntouched(converted, now, before) {
  const touched = converted.find(({ at }) => !same(get(now, at), get(before, at)));
  if (touched) throw new Changed(`state${json.pathText(touched.at)}`);
}

/**
 * Trimming and truncating normalize a text, although a second pass may remove more.
 * @param {Change} change
 */
function shortensText({ from, to }) {
  return typeof from === "string" && to.length < from.length;
}

/**
 * Throws unless a value is within the bounds that follow its transform.
 * @param {Validator} validator
 * @param {unknown} state
 * @param {Keys} keys
 */
function checkOutput(validator, state, keys) {
  const { at = [], output } = transformAt(validator, keys) ?? {};
  const { issues } = output ? probe(output, get(state, at)) : {};
  if (issues) throw invalid(`state${json.pathText(at)}`, issues[0]);
}

/**
 * Returns the changes whose output the validator would refuse or change again. Trimming a text is not one of them.
 * @template {Change} C
 * @param {Validator} validator
 * @param {unknown} input
 * @param {C[]} changes
 * @returns {C[]}
 */
export function unstable(validator, input, changes) {
  if (changes.length === 0) return [];

  const siblingsOf = (/** @type {C} */ c) => Object.keys(c.siblings ?? {}).map((key) => [...c.at.slice(0, -1), key]);
  let again = json.copy(input);
  for (const change of changes) {
    again = put(again, change.at, change.to);
    for (const keys of siblingsOf(change)) again = put(again, keys, undefined);
  }

  const { value, issues } = probe(validator, again);
  if (!issues) return changes.filter(({ at, to }) => !same(get(value, at), to));

  const refused = touching(issues.map((issue) => placeOf(issue, again)));
  const isRefused = (/** @type {C} */ change) => [change.at, ...siblingsOf(change)].some(refused);
  const others = changes.filter((change) => !isRefused(change));
  if (others.length === changes.length) return changes;
  return [...changes.filter(isRefused), ...unstable(validator, input, others)];
}
