// The codes by which the node tells failures apart, and the words that stand for them on nodes before 0.5.0.

export const UNUSABLE_RESULT = "unusable_result";
export const REFUSED_REPLY = "refused_reply";

/**
 * Reports whether the node has refused the reply of the previous attempt.
 * @param {import("./json.js").Fields} request
 */
export function wasRefused({ last_error_code: code, last_error: text = "" }) {
  return code ? code === REFUSED_REPLY : /invalid (effects|reply)/.test(text);
}

/**
 * Reports whether an HTTP problem says that the run has yet to take its first step.
 * @param {import("./json.js").Fields} problem
 */
export function isNotStarted({ code, detail }) {
  return code === "not_started" || /has not completed a step/.test(detail);
}

/**
 * Recognizes UNUSABLE_RESULT in a journal entry that was written without the code.
 * @param {string} error
 */
export function saysUnusableResult(error) {
  return /^(the tool ran|the call was performed), but /.test(error);
}
