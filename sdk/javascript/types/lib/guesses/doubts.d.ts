/**
 * Warns of each difference from what the code has sent.
 * @param {Reading} reading
 * @param {string} owner The tool or the agent that declares the validator.
 */
export function warnOfDoubts(reading: Reading, owner: string, sent?: unknown): void;
/** @import { Note } from "../values/notes.js" */
/** @import { Reading } from "../values/values.js" */
export const STRICT_HINT: "with new App({ strict: true }), validators convert only data from outside the app";
import type { Reading } from "../values/values.js";
