// Stores what a handler has left in a state whose validator converts values.

import { checkOutput, readState } from "../agents/statevalues.js";
import * as json from "../base/json.js";
import { warn } from "../base/warnings.js";
import { apply, choose, inputNote } from "../values/notes.js";
import { get, kindOf, pointerTo, put, same } from "../values/places.js";
import { transformAt } from "../values/schemas.js";
import { Invalid, invalid, placeOf, probe } from "../values/validators.js";
import { STRICT_HINT } from "./doubts.js";

/** @import { Loaded } from "../agents/state.js" */
/** @import { Note } from "../values/notes.js" */
/** @import { Change, Keys } from "../values/places.js" */
/** @import { Validator } from "../values/validators.js" */
/** @import { Conversions } from "./conversions.js" */

/**
 * @param {Validator} validator
 * @param {unknown} data
 * @param {Note[]} notes
 * @param {Loaded} loaded
 * @param {Conversions} conversions
 */
export function readBack(validator, data, notes, { state, input }, conversions) {
  try {
    return readState(validator, data, notes);
  } catch (error) {
    if (!(error instanceof Invalid)) throw error;

    const substitutes = substitutesFor(validator, { state, data, notes }, (at) => {
      return [get(input, at), conversions.original(get(state, at.slice(0, -1)), at.at(-1))?.from?.value];
    });
    return readState(validator, data, [...notes, ...substitutes]);
  }
}

/**
 * Converts the kept values that are certainly raw, because their objects are the input's, and warns of other new ones.
 * @param {Change[]} kept
 * @param {unknown} data
 * @param {Loaded} loaded
 * @param {Conversions} conversions
 * @param {string} agent
 */
export function convertRaw(kept, data, { state, stored }, conversions, agent) {
  const notes = [];
  for (const { at, from, to } of kept) {
    if (conversions.isRaw(get(state, at.slice(0, -1)), at.at(-1))) {
      put(data, at, json.encode(to, "typed"));
      notes.push(inputNote(at, from));
    } else if (!same(from, get(stored, at))) {
      warn(
        `state${json.pathText(at)} of ${agent} keeps the value that the handler has left, without its transform; ` +
          `convert raw values in the handler's validator, and remove the transform from the state; ${STRICT_HINT}`,
      );
    }
  }
  return notes;
}

/**
 * Returns a substitute input for each value that a transform refuses, because the handler has computed it from an
 * output: a list that was split from a text and has grown, or a sum of cents above the limit for euros.
 * @param {Validator} validator
 * @param {{ state: unknown, data: unknown, notes: Note[] }} left
 * @param {(at: Keys) => unknown[]} earlierInputs
 * @returns {Note[]}
 */
function substitutesFor(validator, { state, data, notes }, earlierInputs) {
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
        : `; if the value is already converted, put its bounds in a pipe after the transform; ${STRICT_HINT}`;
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
