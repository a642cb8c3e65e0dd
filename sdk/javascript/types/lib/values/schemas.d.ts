/**
 * Reports whether a schema's input has a field. It returns undefined if the schema does not show that.
 * @param {unknown} validator
 * @param {Keys} keys
 * @returns {boolean | undefined}
 */
export function declaresField(validator: unknown, keys: Keys): boolean | undefined;
/**
 * Reports whether a schema shows a transform at any place.
 * @param {unknown} validator
 */
export function hasTransform(validator: unknown): boolean;
/**
 * A union takes its first member that fits. This adds to the output the fields that another member keeps.
 * @param {Validator} validator
 * @param {unknown} input
 * @param {unknown} output
 */
export function completeUnions(validator: Validator, input: unknown, output: unknown): void;
/**
 * Returns the outermost transform on the way to a place, with the validator of its output if it has one. That of a
 * codec returns the input from which the codec would make the value.
 * @param {Validator} validator
 * @param {Keys} keys
 * @returns {{ at: Keys, schema: Validator, output?: Validator, reversible: boolean } | undefined}
 */
export function transformAt(validator: Validator, keys: Keys): {
    at: Keys;
    schema: Validator;
    output?: Validator;
    reversible: boolean;
} | undefined;
import type { Keys } from "./places.js";
import type { Validator } from "./validators.js";
