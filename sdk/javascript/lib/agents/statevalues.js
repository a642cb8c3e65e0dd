// A state holds a validator's output, but the validator reads only input. This keeps its transforms from running again.

import * as json from "../base/json.js";
import { unstable } from "../values/conversions.js";
import { apply, choose, inputNote } from "../values/notes.js";
import { compare, get, kindOf, pointerTo, put, same, touching } from "../values/places.js";
import { transformAt } from "../values/schemas.js";
import { Invalid, invalid, placeOf, probe } from "../values/validators.js";
import { Reading } from "../values/values.js";

/** @import { Note } from "../values/notes.js" */
/** @import { Change, Keys } from "../values/places.js" */
/** @import { Validator } from "../values/validators.js" */

/**
 * Validates a stored state. kept has the places for which no input is known, and which have the stored value in place
 * of the validator's output.
 * @param {Validator} validator
 * @param {unknown} stored
 * @param {Note[]} notes
 * @returns {{ reading: Reading, kept: Change[] }}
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
 * Returns a substitute input for each value that a transform refuses, because the handler has computed it from an
 * output: a list that was split from a text and has grown, or a sum of cents above the limit for euros.
 * @param {Validator} validator
 * @param {{ state: unknown, data: unknown, notes: Note[] }} left
 * @param {(at: Keys) => unknown[]} earlierInputs
 * @returns {Note[]}
 */
export function substitutesFor(validator, { state, data, notes }, earlierInputs) {
  const { input } = choose(validator, data, notes);
  const substitutes = new Map();

  for (const issue of probe(validator, input).issues ?? []) {
    const place = placeOf(issue, input);
    const transform = transformAt(validator, place);
    if (transform === undefined) continue;

    const { at, schema, output, reversible } = transform;
    const value = get(state, at);
    checkOutput(validator, state, at);
    const inputs = reversible && output ? [probe(output, value).value] : earlierInputs(at);
    const note = inputNote(
      at,
      inputs.find((earlier) => !probe(schema, earlier).issues),
    );

    // Without a validator for the output, only the type can be checked, and a bound on the input must still hold.
    const isAboutType = issue.code === "invalid_type" || issue.kind === "schema";
    if (!output && !(isAboutType && (place.length === at.length || get(state, place) === undefined))) {
      const advice = isAboutType
        ? ""
        : "; if the value is already converted, put its bounds in a pipe after the transform";
      throw new Invalid(invalid("state", issue).message + advice);
    }
    substitutes.set(pointerTo(at), reversible ? note : { ...note, substitute: true });
  }

  const made = probe(validator, apply(input, [...substitutes.values()])).value;
  const typed = apply(
    data,
    notes.filter((note) => note.type),
  );
  return [...substitutes.values()].filter(({ at, substitute }) => {
    const expected = get(made, at);
    return !substitute || expected == null || kindOf(expected) === kindOf(get(typed, at));
  });
}
