/**
 * Reports whether a state has the field that is reserved for workflows.
 * @param {unknown} state
 * @returns {state is import("./json.js").Fields}
 */
export function isJournal(state: unknown): state is import("./json.js").Fields;
export const MAX_INPUT: number;
export const MAX_STATE: number;
