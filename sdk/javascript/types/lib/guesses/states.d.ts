/** @import { Loaded } from "../agents/state.js" */
/** @import { Note } from "../values/notes.js" */
/** @import { Change, Keys } from "../values/places.js" */
/** @import { Validator } from "../values/validators.js" */
/** @import { Conversions } from "./conversions.js" */
/**
 * @param {Validator} validator
 * @param {unknown} data
 * @param {Note[]} notes
 * @param {Loaded} loaded
 * @param {Conversions} conversions
 */
export function readBack(validator: Validator, data: unknown, notes: Note[], { state, input }: Loaded, conversions: Conversions): import("../agents/statevalues.js").StateReading;
/**
 * Converts the kept values that are certainly raw, because their objects are the input's, and warns of other new ones.
 * @param {Change[]} kept
 * @param {unknown} data
 * @param {Loaded} loaded
 * @param {Conversions} conversions
 * @param {string} agent
 */
export function convertRaw(kept: Change[], data: unknown, { state, stored }: Loaded, conversions: Conversions, agent: string): Note[];
import type { Validator } from "../values/validators.js";
import type { Note } from "../values/notes.js";
import type { Loaded } from "../agents/state.js";
import type { Conversions } from "./conversions.js";
import type { Change } from "../values/places.js";
