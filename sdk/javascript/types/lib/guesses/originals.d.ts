/**
 * Gives up the original inputs without which the validator has the same output. A sender need not store those.
 * @param {Reading} reading
 */
export function prune(reading: Reading): Reading;
/**
 * Returns the notes that the validator has needed, and those that a later one may need if they reveal nothing and are small.
 * @param {Reading} reading
 * @param {Note[]} spare
 */
export function withSpare({ data, used }: Reading, spare: Note[]): Note[];
/**
 * Reports whether a note reveals nothing that a transform may have been meant to hash, mask or remove.
 * @param {Note} note
 * @param {unknown} data
 */
export function revealsNothing({ at, from }: Note, data: unknown): boolean;
/**
 * Reports whether a stored value is a string other than a time.
 * @param {unknown} stored
 * @returns {stored is string}
 */
export function isText(stored: unknown): stored is string;
import type { Reading } from "../values/values.js";
import type { Note } from "../values/notes.js";
