/**
 * @param {any} value
 * @returns {value is Validator}
 */
export function isValidator(value: any): value is Validator;
/**
 * @param {string} what
 * @param {unknown} value
 */
export function optionalValidator(what: string, value: unknown): Validator<any> | undefined;
/**
 * Refuses options that would be ignored.
 * @template T
 * @param {string} what
 * @param {T} options
 * @param {string[]} known
 */
export function checkOptions<T>(what: string, options: T, known: string[]): T;
/**
 * @param {string} what
 * @param {unknown} value
 */
export function checkText(what: string, value: unknown): string;
/**
 * @param {Validator} validator
 * @param {unknown} value
 * @param {string} path
 * @returns {{ value?: any, issues?: { message: string, path?: any[] }[] }}
 */
export function validate(validator: Validator, value: unknown, path: string): {
    value?: any;
    issues?: {
        message: string;
        path?: any[];
    }[];
};
/**
 * Returns the validator's output, or throws Invalid. The result shares nothing with the value.
 * @param {Validator | undefined} validator
 * @param {unknown} value
 * @param {string} path
 * @returns {any}
 */
export function decode(validator: Validator | undefined, value: unknown, path: string): any;
/**
 * Decodes a state, and keeps the fields that the validator drops for json.encode.
 * @param {Validator} validator
 * @param {unknown} stored
 */
export function decodeState(validator: Validator, stored: unknown): any;
/**
 * Describes what a validator accepts, if it implements Standard JSON Schema and can express that.
 * @param {any} validator
 * @param {string} pointer The place of the result in the enclosing schema, to which its references must be relative.
 * @returns {json.Fields}
 */
export function jsonSchema(validator: any, pointer: string): json.Fields;
/**
 * A validator that implements Standard Schema, such as a zod schema. T is the type of its output.
 * @template [T=any]
 * @typedef {{ readonly "~standard": {
 *   readonly validate: (value: unknown) => unknown,
 *   readonly types?: { readonly output: T } | undefined,
 * } }} Validator
 */
/** A value does not have its declared type. The message names the field. */
export class Invalid extends Error {
}
/**
 * A validator that implements Standard Schema, such as a zod schema. T is the type of its output.
 */
export type Validator<T = any> = {
    readonly "~standard": {
        readonly validate: (value: unknown) => unknown;
        readonly types?: {
            readonly output: T;
        } | undefined;
    };
};
import * as json from "./json.js";
