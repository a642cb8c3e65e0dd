// The journal entries for what the node tells a workflow.

import { ASK_PREFIX, CANCEL_ANSWER, FAILED_ANSWER } from "../agents/effects.js";
import { UNUSABLE_RESULT } from "../base/codes.js";
import * as json from "../base/json.js";
import * as failure from "../values/failure.js";
import { detach } from "../values/notes.js";

export const TIMER = "workflow.timer";

/**
 * Returns the entry for an input that is the result of a call or the answer to a question.
 * @param {json.Fields} input
 * @param {import("../agents/tool.js").Tools} tools
 * @returns {json.Fields | undefined}
 */
export function readResult({ type, data, types, reply_to: question }, tools) {
  if (type === "postrider.call.result") {
    const result = data.structured ?? data.result;
    const { data: value, notes } = tools.byName.has(data.tool) ? detach(result) : { data: result, notes: [] };
    const described = data.error_code === UNUSABLE_RESULT ? { retry: false } : value?.[failure.KEY];
    const entry = resultEntry(data.id, data.status, value, data.error, described);
    return notes.length > 0 ? { ...entry, types: { js: notes } } : entry;
  }
  if (!question) return undefined;

  const id = question.startsWith(ASK_PREFIX) ? question.slice(ASK_PREFIX.length) : question;
  if (type === CANCEL_ANSWER) return resultEntry(id, data?.confirmed ? "cancelled" : "unconfirmed", null, "");

  const error = json.isObject(data) ? (data.error ?? "") : data;
  const text = typeof error === "string" ? error : json.stringify(error);
  return { ...resultEntry(id, type === FAILED_ANSWER ? "error" : "ok", data, text, data?.failure), types };
}

/**
 * @param {string} op
 * @param {string} status
 * @param {unknown} data
 * @param {string} error
 * @param {unknown} [described] The description of a Failure.
 */
export function resultEntry(op, status, data, error, described) {
  if (status === "ok") return { kind: "result", op, status, data };

  const present = json.isObject(described) && Object.keys(described).length > 0;
  return { kind: "result", op, status, error, ...(present && { failure: described }) };
}

/** @param {string} reason */
export function cancellationText(reason) {
  return reason ? `cancelled: ${reason}` : "cancelled";
}
