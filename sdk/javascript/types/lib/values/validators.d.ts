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
 * Refuses the option strict unless it is true, which means nothing.
 * @param {string} what
 * @param {unknown} strict
 */
export function checkStrict(what: string, strict?: unknown): void;
/**
 * @param {string} what
 * @param {unknown} value
 */
export function checkText(what: string, value: unknown): string;
/**
 * @param {Validator} validator
 * @param {unknown} value
 * @param {string} path
 * @returns {{ value?: any, issues?: Issue[] }}
 */
export function validate(validator: Validator, value: unknown, path: string): {
    value?: any;
    issues?: Issue[];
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
 * Tries a value that the validator may not expect, so an exception counts as an issue.
 * @param {Validator} validator
 * @param {unknown} value
 * @returns {{ value?: any, issues?: Issue[] }}
 */
export function probe(validator: Validator, value: unknown): {
    value?: any;
    issues?: Issue[];
};
/**
 * @param {string} path
 * @param {Issue} [issue]
 */
export function invalid(path: string, issue?: Issue): Invalid;
/**
 * Returns the place of an issue within the input.
 * @param {Issue} issue
 * @param {unknown} input
 */
export function placeOf(issue: Issue, input: unknown): import("./places.js").Keys;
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
/**
 * Standard Schema defines message and path. The other members are those of zod and valibot.
 * @typedef {{ message: string, path?: any[], code?: string, kind?: string, expected?: string,
 *   errors?: Issue[][], issues?: Issue[] }} Issue
 */
/** A value does not have its declared type. The message names the field. */
export class Invalid extends Error {
}
/** A validator would change a value that the app has sent to itself. That is a bug in the app. */
export class Changed extends Invalid {
    /** @param {string} field */
    constructor(field: string, dropped?: boolean);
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
/**
 * Standard Schema defines message and path. The other members are those of zod and valibot.
 */
export type Issue = {
    message: string;
    path?: any[];
    code?: string;
    kind?: string;
    expected?: string;
    errors?: Issue[][];
    issues?: Issue[];
};
import * as json from "../base/json.js";
