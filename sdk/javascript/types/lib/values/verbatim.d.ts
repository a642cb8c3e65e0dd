/**
 * Reports whether JSON stores a value without a change of type.
 * @param {any} value
 * @returns {boolean}
 */
export function isPlain(value: any, depth?: number): boolean;
/**
 * Returns a test for the plain values that a schema accepts as they are. Only a schema of zod 4 that is not recursive
 * and converts nothing has one.
 * @param {any} schema
 * @param {unknown[]} outer The schemas that contain it.
 * @returns {Test | undefined}
 */
export function verbatimTest(schema: any, outer?: unknown[]): Test | undefined;
/**
 * With sort, it gives fields the order that they would have in the validator's output.
 */
export type Test = (value: any, sort?: boolean) => boolean;
