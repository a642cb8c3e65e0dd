/**
 * Describes why a wait could never get a message.
 * @param {string} topic
 * @param {string[]} listen
 */
export function uncovered(topic: string, listen: string[]): string | undefined;
/**
 * Returns what a start entry keeps of the schedule or the message that has caused it.
 * @param {json.Fields} request
 */
export function triggerOf({ input, late_ms }: json.Fields): {};
/**
 * Returns the entry for a message, or undefined if no wait takes it. A replay follows the entry, and calls no match.
 * @param {Execution} execution
 * @param {json.Fields} input
 */
export function offer(execution: Execution, input: json.Fields): {
    topic: any;
    encoding: string;
    data: any;
    text: any;
    kind: string;
    waits: string[];
} | undefined;
/**
 * Ends the waits that have taken a message.
 * @param {Execution} execution
 * @param {json.Fields} entry
 */
export function deliver(execution: Execution, entry: json.Fields): void;
/** @import { Execution, Open } from "./execution.js" */
export const MESSAGE: "workflow.message";
import * as json from "../base/json.js";
import type { Execution } from "./execution.js";
