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
export function readState(validator: Validator, stored: unknown, notes: Note[]): {
    reading: Reading;
    kept: Change[];
};
/**
 * Returns a substitute input for each value that a transform refuses, because the handler has computed it from an
 * output: a list that was split from a text and has grown, or a sum of cents above the limit for euros.
 * @param {Validator} validator
 * @param {{ state: unknown, data: unknown, notes: Note[] }} left
 * @param {(at: Keys) => unknown[]} earlierInputs
 * @returns {Note[]}
 */
export function substitutesFor(validator: Validator, { state, data, notes }: {
    state: unknown;
    data: unknown;
    notes: Note[];
}, earlierInputs: (at: Keys) => unknown[]): Note[];
import type { Validator } from "../values/validators.js";
import type { Note } from "../values/notes.js";
import { Reading } from "../values/values.js";
import type { Change } from "../values/places.js";
import type { Keys } from "../values/places.js";
