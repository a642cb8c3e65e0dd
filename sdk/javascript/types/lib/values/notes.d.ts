/**
 * Returns a note for each place that JSON would give back as another type.
 * @param {unknown} value
 */
export function typeNotes(value: unknown): Note[];
/**
 * @param {Keys} at
 * @param {unknown} value
 * @param {json.Fields} [siblings]
 * @returns {Note}
 */
export function inputNote(at: Keys, value: unknown, siblings?: json.Fields): Note;
/**
 * Returns the notes in the types of an input or an entry. Any agent may have written them.
 * @param {any} types
 * @returns {Note[] | undefined}
 */
export function notesIn(types: any): Note[] | undefined;
/**
 * Adds notes to a state, to arguments or to a result. Data that has a reserved member is wrapped, and so stays data.
 * @param {any} data
 * @param {Note[]} notes
 */
export function attach(data: any, notes: Note[]): any;
/**
 * @param {any} stored
 * @returns {{ data: any, notes: Note[] }}
 */
export function detach(stored: any): {
    data: any;
    notes: Note[];
};
/**
 * Returns a copy of data with the types and the inputs of notes.
 * @param {unknown} data
 * @param {Note[]} notes
 * @returns {any}
 */
export function apply(data: unknown, notes: Note[]): any;
/**
 * Chooses the notes with which a validator gives back what was sent, and returns its input. A type is restored only
 * if the validator needs it, so z.any() leaves a Date as text.
 * @param {Validator} validator
 * @param {unknown} data
 * @param {Note[]} notes
 * @param {(input: unknown) => unknown} [repair] Gets each input first.
 * @returns {{ input: unknown, used: Note[] }}
 */
export function choose(validator: Validator, data: unknown, notes: Note[], repair?: (input: unknown) => unknown): {
    input: unknown;
    used: Note[];
};
/** @type {Note} */
export const OWN: Note;
export const JSON_KINDS: Set<string>;
export type Note = {
    at: Keys;
    /**
     * What the place has had, such as "Date".
     */
    type?: string | undefined;
    /**
     * The input from which a validator has made the place.
     */
    from?: {
        value?: unknown;
        siblings?: json.Fields;
    } | undefined;
    /**
     * The notes for the types in from.
     */
    types?: Note[] | undefined;
    /**
     * An SDK before 0.7.0 has only found that the place equals that output.
     */
    guess?: boolean | undefined;
    /**
     * In a state: from is any valid input, because none is known to give the value.
     */
    substitute?: boolean | undefined;
    /**
     * The app has sent the value to itself, so a validator must not change it.
     */
    own?: boolean | undefined;
};
export type Sent = {
    data: unknown;
    notes?: Note[] | undefined;
    /**
     * It may come from a device or a model, whose habits are tolerated.
     */
    lenient?: boolean | undefined;
    /**
     * Its fields are text, whatever they mean.
     */
    form?: boolean | undefined;
    /**
     * The validator alone decides, as in the journals before version 4.
     */
    legacy?: boolean | undefined;
};
import type { Keys } from "./places.js";
import * as json from "../base/json.js";
import type { Validator } from "./validators.js";
