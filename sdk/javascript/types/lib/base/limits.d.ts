/**
 * Returns a lower bound for the length of an encoded value's JSON, without copying its text.
 * @param {unknown} data
 */
export function leastSize(data: unknown): number;
/**
 * Returns the error for a limit, with the line that is running.
 * @param {string} problem
 */
export function exceeded(problem: string): Exceeded;
/**
 * @param {string} what
 * @param {number} limit
 */
export function tooLarge(what: string, limit: number): string;
/**
 * Reports whether a state has the field that is reserved for workflows.
 * @param {unknown} state
 * @returns {state is import("./json.js").Fields}
 */
export function isJournal(state: unknown): state is import("./json.js").Fields;
export const MAX_INPUT: number;
export const MAX_STATE: number;
export const MAX_REPLY: number;
export const MAX_EFFECTS: 1000;
export const MAX_WORKFLOW_EFFECTS: 10000;
export const ADVICE: "that limit is fixed, so keep large data in a file, and pass a reference to it";
import { Exceeded } from "./errors.js";
