/** @import { ValueRules } from "../../agents/rules.js" */
/** @import { Keys } from "../../values/places.js" */
/** @import { Validator } from "../../values/validators.js" */
/**
 * Decodes an entry's data with the defaults that it has recorded for a reader. keep records the new ones, and reports
 * whether there are any.
 * @param {Validator | undefined} validator
 * @param {json.Fields} entry
 * @param {string} reader An operation's ID, or "start". Several receives may read one input with different validators.
 * @param {string} path
 * @param {unknown} data The entry's, as the validator should get it.
 * @param {ValueRules} rules
 * @param {boolean} live
 * @returns {{ value: any, keep: () => boolean }}
 */
export function decodeEntry(validator: Validator | undefined, entry: json.Fields, reader: string, path: string, data: unknown, rules: ValueRules, live: boolean): {
    value: any;
    keep: () => boolean;
};
/**
 * @param {any} value
 * @param {Keys} keys
 */
export function at(value: any, keys: Keys): any;
/**
 * Sets a place within data, and returns the data.
 * @param {unknown} data
 * @param {Keys} keys
 * @param {unknown} value
 */
export function withValue(data: unknown, keys: Keys, value: unknown): unknown;
import type { Validator } from "../../values/validators.js";
import * as json from "../../base/json.js";
import type { ValueRules } from "../../agents/rules.js";
import type { Keys } from "../../values/places.js";
