// Decides which original inputs travel with a converted value.
//
// An original input may be a secret that the transform hides. A receiver in this app gets such an input only if its
// validator needs it. A receive and another local app always get it, and NAME@NODE never does.

import { isDeepStrictEqual } from "node:util";
import { unstable } from "../agents/statevalues.js";
import * as json from "../base/json.js";
import { apply } from "../values/notes.js";
import { get } from "../values/places.js";
import { probe } from "../values/validators.js";

/** @import { Note } from "../values/notes.js" */
/** @import { Reading } from "../values/values.js" */

const ISO_TIME = /^\d{4}-\d\d-\d\dT/;
const MAX_SPARE_BYTES = 8192;

/**
 * Gives up the original inputs without which the validator has the same output. A sender need not store those.
 * @param {Reading} reading
 */
export function prune(reading) {
  const { validator, data, input, used } = reading;
  const changes = used
    .filter((note) => note.from && !note.substitute)
    .map((note) => {
      const { at, from } = note;
      return { note, at, from: from?.value, siblings: from?.siblings, to: get(data, at) };
    });
  if (validator === undefined || changes.length === 0) return reading;

  const needless = new Set(changes.map(({ note }) => note));
  for (const { note } of unstable(validator, input, changes)) needless.delete(note);
  if (needless.size === 0) return reading;

  const rest = used.filter((note) => !needless.has(note));
  if (isDeepStrictEqual(probe(validator, apply(data, rest)).value, probe(validator, input).value)) reading.used = rest;
  return reading;
}

/**
 * Returns the notes that the validator has needed, and those that a later one may need if they reveal nothing and are small.
 * @param {Reading} reading
 * @param {Note[]} spare
 */
export function withSpare({ data, used }, spare) {
  const inputs = spare.filter((note) => note.from && revealsNothing(note, data));
  return json.stringify(inputs).length > MAX_SPARE_BYTES ? used : [...new Set([...used, ...inputs])];
}

/**
 * Reports whether a note reveals nothing that a transform may have been meant to hash, mask or remove.
 * @param {Note} note
 * @param {unknown} data
 */
export function revealsNothing({ at, from }, data) {
  const output = get(data, at);
  return [from?.value, ...Object.values(from?.siblings ?? {})].every((input) => {
    if (input == null || typeof input === "boolean") return true;
    return isText(output) ? output.includes(String(input)) : typeof input === "number";
  });
}

/**
 * Reports whether a stored value is a string other than a time.
 * @param {unknown} stored
 * @returns {stored is string}
 */
export function isText(stored) {
  return typeof stored === "string" && !ISO_TIME.test(stored);
}
