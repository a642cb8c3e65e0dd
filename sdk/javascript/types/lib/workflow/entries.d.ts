/**
 * Returns the entry for an input that is the result of a call or the answer to a question.
 * @param {json.Fields} input
 * @param {import("../agents/tool.js").Tools} tools
 * @returns {json.Fields | undefined}
 */
export function readResult({ type, data, types, reply_to: question }: json.Fields, tools: import("../agents/tool.js").Tools): json.Fields | undefined;
/**
 * @param {string} op
 * @param {string} status
 * @param {unknown} data
 * @param {string} error
 * @param {unknown} [described] The description of a Failure.
 */
export function resultEntry(op: string, status: string, data: unknown, error: string, described?: unknown): {
    kind: string;
    op: string;
    status: string;
    data: unknown;
} | {
    failure?: json.Fields | undefined;
    kind: string;
    op: string;
    status: string;
    error: string;
    data?: undefined;
};
/** @param {string} reason */
export function cancellationText(reason: string): string;
export const TIMER: "workflow.timer";
import * as json from "../base/json.js";
