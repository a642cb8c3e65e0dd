// The node's rules for inputs and states that apply outside Sim too. The others are in sim/refusals.js.

import { isObject } from "./json.js";

export const MAX_INPUT = 8 << 20;
export const MAX_STATE = 16 << 20;

/**
 * Reports whether a state has the field that is reserved for workflows.
 * @param {unknown} state
 * @returns {state is import("./json.js").Fields}
 */
export function isJournal(state) {
  return isObject(state) && "postrider_journal" in state;
}
