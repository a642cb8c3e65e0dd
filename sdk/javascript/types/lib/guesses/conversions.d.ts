export class Conversions {
    /**
     * Remembers how a validator has made an output.
     * @param {Validator} validator
     * @param {unknown} input
     * @param {Change[]} changes
     */
    learn(validator: Validator, input: unknown, changes: Change[]): void;
    /**
     * Remembers the conversions of a sender, for a value that this code only passes on.
     * @param {Note[]} notes
     * @param {unknown} data
     * @param {unknown} value
     */
    inherit(notes: Note[], data: unknown, value: unknown): void;
    /**
     * Remembers an input that has no converted values but those of its own validator.
     * @param {unknown} data
     * @param {unknown} value
     */
    fromOutside(data: unknown, value: unknown): void;
    /**
     * Reports whether a field is still as such an input has brought it.
     * @param {any} holder
     * @param {any} key
     */
    isRaw(holder: any, key: any): boolean;
    /** Reports whether any value has been converted. */
    any(): boolean;
    /**
     * Returns the note of a field that a validator has converted, whatever its value is now.
     * @param {unknown} holder
     * @param {unknown} key
     */
    original(holder: unknown, key: unknown): Note | undefined;
    /**
     * Returns the notes of a value that is about to be stored.
     * @param {unknown} value
     * @param {string} [name] The name of the parameter that gets the value.
     * @param {Note[]} notes The notes for the value's types.
     */
    notes(value: unknown, name?: string, notes?: Note[]): Note[];
    #private;
}
/**
 * text is the output's JSON.
 */
export type Conversion = {
    note: Note;
    output: unknown;
    text?: string;
    holder: any;
};
import type { Validator } from "../values/validators.js";
import type { Change } from "../values/places.js";
import type { Note } from "../values/notes.js";
