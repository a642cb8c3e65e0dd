/**
 * Reports whether the node has refused the reply of the previous attempt.
 * @param {import("./json.js").Fields} request
 */
export function wasRefused({ last_error_code: code, last_error: text }: import("./json.js").Fields): boolean;
/**
 * Reports whether an HTTP problem says that the run has yet to take its first step.
 * @param {import("./json.js").Fields} problem
 */
export function isNotStarted({ code, detail }: import("./json.js").Fields): boolean;
/**
 * Recognizes UNUSABLE_RESULT in a journal entry that was written without the code.
 * @param {string} error
 */
export function saysUnusableResult(error: string): boolean;
export const UNUSABLE_RESULT: "unusable_result";
export const REFUSED_REPLY: "refused_reply";
