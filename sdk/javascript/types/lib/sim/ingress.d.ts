/**
 * Returns the input's fields, or throws a RangeError for a dead letter.
 * @param {Uint8Array} payload
 * @param {json.Fields} envelope The rest of a plain message's data.
 */
export function readPayload(payload: Uint8Array, envelope: json.Fields): json.Fields;
import * as json from "../base/json.js";
