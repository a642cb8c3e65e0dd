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
 * @param {boolean} live
 * @returns {{ value: any, keep: () => boolean }}
 */
export function decodeEntry(validator: Validator | undefined, entry: json.Fields, reader: string, path: string, data: unknown, live: boolean): {
    value: any;
    keep: () => boolean;
};
import type { Validator } from "../../values/validators.js";
import * as json from "../../base/json.js";
