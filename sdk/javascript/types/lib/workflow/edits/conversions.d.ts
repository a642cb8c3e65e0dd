/**
 * Makes a tool refuse a stored undo of 600 that it would convert to 60000, unless a call of the run has had the same
 * conversion.
 * @param {Tools} tools
 * @param {Fields[]} undos Their calls.
 * @param {Set<Fields>} calls
 */
export function guardUndos(tools: Tools, undos: Fields[], calls: Set<Fields>): void;
/**
 * Notes in a new run's start that it needs no warning.
 * @param {Tools} tools
 * @param {Journal} journal
 */
export function noteNewRun(tools: Tools, journal: Journal): void;
/**
 * Returns a warning for each tool at which such a run may pause: its validators have a transform, or would change the
 * arguments of an earlier call.
 * @param {Tools} tools
 * @param {Journal} journal
 * @param {Set<Fields>} calls
 */
export function warningsOf(tools: Tools, journal: Journal, calls: Set<Fields>): string[];
import type { Tools } from "../../agents/tool.js";
import type { Fields } from "../../base/json.js";
import type { Journal } from "../journal.js";
