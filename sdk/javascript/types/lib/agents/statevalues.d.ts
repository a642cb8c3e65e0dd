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
export function readState(validator: Validator, stored: unknown, notes: Note[]): StateReading;
/**
 * Returns the notes with which converted values can be stored again. It throws Changed for one that migrate
 * has made.
 * @param {StateReading} read
 * @param {unknown} stored
 * @param {unknown} original Before migrate.
 * @param {boolean} [refuse] Throws for the others too.
 */
export function keepConverted({ reading, kept }: StateReading, stored: unknown, original: unknown, refuse?: boolean): Note[];
/**
 * Throws Changed if a place that the validator converts has got a new value.
 * @param {{ at: Keys }[]} converted
 * @param {unknown} now
 * @param {unknown} before
 */
export function checkUntouched(converted: {
    at: Keys;
}[], now: unknown, before: unknown): void;
/**
 * Returns the changes whose output the validator would refuse or change again. Trimming a text is not one of them.
 * @template {Change} C
 * @param {Validator} validator
 * @param {unknown} input
 * @param {C[]} changes
 * @returns {C[]}
 */
export function unstable<C extends Change>(validator: Validator, input: unknown, changes: C[]): C[];
export type StateReading = {
    reading: Reading;
    /**
     * The places without a known input, which have the stored value and not the validator's.
     */
    kept: Change[];
    /**
     * The validator alone does not give the state back.
     */
    converts?: boolean | undefined;
};
import type { Validator } from "../values/validators.js";
import type { Note } from "../values/notes.js";
import type { Keys } from "../values/places.js";
import type { Change } from "../values/places.js";
import { Reading } from "../values/values.js";
