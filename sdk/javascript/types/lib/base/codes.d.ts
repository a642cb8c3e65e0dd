/**
 * Recognizes UNUSABLE_RESULT in a journal entry that was written without the code.
 * @param {string} error
 */
export function saysUnusableResult(error: string): boolean;
export const UNUSABLE_RESULT: "unusable_result";
export const REFUSED_REPLY: "refused_reply";
export const NOT_STARTED: "not_started";
