/**
 * Returns data with other readings at the places that the validator refuses. It may still be invalid.
 * @param {Validator} validator
 * @param {unknown} data
 * @param {boolean} [form]
 */
export function repair(validator: Validator, data: unknown, form?: boolean): any;
/**
 * Reads the payload of a plain MQTT message in the first form that the validator accepts.
 * @template {{ value: unknown }} R
 * @param {Validator | undefined} validator
 * @param {json.Fields} input
 * @param {(sent: import("./notes.js").Sent) => R} read
 * @returns {R}
 */
export function readPayload<R extends {
    value: unknown;
}>(validator: Validator | undefined, { data: message, payload }: json.Fields, read: (sent: import("./notes.js").Sent) => R): R;
export type Refusal = {
    at: Keys;
    expected?: string;
};
import type { Validator } from "./validators.js";
import * as json from "../base/json.js";
import type { Keys } from "./places.js";
