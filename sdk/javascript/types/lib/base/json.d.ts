/**
 * Parses JSON. A number that is neither an integer nor within the range of a double becomes a string.
 * @param {string} text
 * @returns {any}
 */
export function parse(text: string): any;
/**
 * @param {unknown} input
 * @returns {boolean}
 */
export function isTooDeep(input: unknown, levels?: number): boolean;
/**
 * Prints a value that has only JSON types. A large double gets an exponent, so that it is not read back as a BigInt.
 * @param {unknown} value
 */
export function stringify(value: unknown): string;
/**
 * @param {unknown} value
 * @returns {value is Fields}
 */
export function isObject(value: unknown): value is Fields;
/**
 * Sets a field, even if its name is __proto__.
 * @param {Fields} object
 * @param {string} key
 * @param {unknown} value
 */
export function set(object: Fields, key: string, value: unknown): void;
/**
 * Leaves out the fields that are missing, false or empty.
 * @param {Fields} fields
 * @returns {Fields}
 */
export function withoutEmpty(fields: Fields): Fields;
/**
 * Copies arrays, maps, sets, plain objects, dates and bytes. Instances of other classes are shared.
 * @param {any} value
 * @returns {any}
 */
export function copy(value: any): any;
/**
 * Returns a copy of a value that has only JSON types.
 *
 * The mode "typed" is for a value that travels with notes, and turns a Map or a Set into a list. "state" also keeps unknown
 * fields. "canonical" instead leaves out the fields that still have the default from a validator, so that a new optional
 * field does not change a checksum. "exact" refuses values that would be read back as another type.
 * @param {any} value
 * @param {Mode} [mode]
 * @param {(string | number)[]} keys The value's place, for errors.
 * @returns {any}
 */
export function encode(value: any, mode?: Mode, keys?: (string | number)[]): any;
/**
 * Writes a place as in .items[1].name.
 * @param {unknown[]} keys
 */
export function pathText(keys: unknown[]): string;
/**
 * Returns a text that is the same for all values with the same JSON, or undefined for a value that has none.
 * @param {unknown} value
 */
export function canonicalText(value: unknown): string | undefined;
/**
 * Is like encode, but returns undefined for a value that has no JSON form.
 * @param {unknown} value
 * @param {Mode} [mode]
 */
export function storable(value: unknown, mode?: Mode): any;
/**
 * Notes that a field has its default, which checksums leave out.
 * @param {any} object
 * @param {string} key
 */
export function markDefault(object: any, key: string): void;
/**
 * Identifies an operation's arguments. Checksums are stored in journals, so the result must never change.
 * @param {unknown} value
 */
export function checksum(value: unknown): string;
/**
 * @param {string} text
 * @returns {string}
 */
export function sha256(text: string): string;
/**
 * Prints a value that has only JSON types in the form that is the same in all languages.
 * @param {any} value
 * @param {string[]} [omitted] Gets the long strings, which the text then leaves out.
 * @returns {string}
 */
export function canonical(value: any, omitted?: string[]): string;
/**
 * @param {string} a
 * @param {string} b
 */
export function byCodePoint(a: string, b: string): number;
export const CHECKSUM_LENGTH: 12;
export const TOO_DEEP: "the input is nested more than 900 levels deep";
/** Stands for a long string in a canonical text, which otherwise has no control characters. */
export const OMITTED: "\0";
/**
 * The stored fields of the objects in a state that its validator does not know.
 * @type {WeakMap<object, Fields>}
 */
export const unknownFields: WeakMap<object, Fields>;
export type Fields = Record<string, any>;
export type Mode = "typed" | "state" | "exact" | "canonical";
/**
 * The type that a value has after it was stored as JSON.
 */
export type Stored<T> = unknown extends T ? T : T extends string | number | bigint | boolean | null ? T : T extends Uint8Array ? string : T extends {
    toJSON(): infer J;
} ? J : T extends object ? { [K in keyof T]: Stored<T[K]> | Extract<T[K], undefined>; } : null;
