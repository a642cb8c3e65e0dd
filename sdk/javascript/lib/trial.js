// Tries out, without effects, whether a workflow would fail if its gathers threw their errors now.

import { failureOf } from "./gathers.js";

const MAX_ROUNDS = 20;

/** Any other wait may be for a decision to continue. */
const ASSUMED = ["call", "run", "ask", "sleep"];

/** A literal that the code compares with. */
const COMPARED = /(?:[!=]=|\bcase)\s*(?:(["'`])(.*?)\1|(\d+))/g;

/**
 * Returns the results to try for the operations in a catch block. A workflow that fails after each does not depend on them.
 * @param {Function} workflow
 */
export function results(workflow) {
  const literals = [...String(workflow).matchAll(COMPARED)].map(([, , text, number]) => text ?? Number(number));
  return new Set([true, null, ...literals]);
}

/**
 * Follows a replay, and reports whether the errors end the workflow.
 * @param {import("./lifecycle.js").Lifecycle} lifecycle
 * @param {unknown} result Of each later operation.
 */
export async function fails(lifecycle, result) {
  const { execution, journal, request, scheduler } = lifecycle;
  journal.begin({ step: request.step, tag: "trial", now: request.now }, true);

  /** @type {Error[]} */
  const thrown = [];
  let assumed = false;
  for (let round = 0; round < MAX_ROUNDS && !lifecycle.error; round++) {
    for (const gather of execution.gathers.failing()) {
      thrown.push(/** @type {Error} */ (failureOf(gather)));
      gather.operation.reject(thrown.at(-1));
    }
    for (const [id, { kind }] of execution.open) {
      if (!ASSUMED.includes(kind) || !execution.isNew(id)) continue;
      assumed = true;
      execution.close(id).resolve(result);
    }
    await scheduler.run();
  }

  // After an assumed result, an unrelated error may only be due to that result.
  const { error } = lifecycle;
  return error !== undefined && (!assumed || thrown.some((cause) => follows(error, cause)));
}

/**
 * Reports whether an error is the cause itself, or refers to it.
 * @param {Error} error
 * @param {Error} cause
 */
function follows(error, cause) {
  return error === cause || error.cause === cause || (cause.message !== "" && error.message.includes(cause.message));
}
