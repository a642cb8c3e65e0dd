// Tries out, without effects, whether a workflow would fail if its gathers threw their errors now.

import { Failure } from "../base/errors.js";
import { failureOf } from "../workflow/gathers.js";

/** @import { Lifecycle } from "../workflow/lifecycle.js" */

const MAX_TRIALS = 100;
const MAX_ROUNDS = 20;

/** Any other wait may be for a decision to continue. */
const ASSUMED = ["call", "run", "ask", "sleep"];

/** A literal that the code compares with. */
const COMPARED = /(?:[!=]=|\bcase)\s*(?:(["'`])(.*?)\1|(\d+|true|false))/g;

const LARGE = 1e15; // true, and on the other side of any limit than null
const FAILS = Symbol();

/**
 * Reports whether the workflow fails after each combination of outcomes of the operations that its errors lead to.
 * @param {Function} workflow
 * @param {(body: (lifecycle: Lifecycle) => Promise<void>) => Promise<void>} afterReplay Runs the body in a new step.
 */
export async function willFail(workflow, afterReplay) {
  const literals = [...String(workflow).matchAll(COMPARED)].map(([, , text, other]) => {
    return text ?? (/\d/.test(other) ? Number(other) : other === "true");
  });
  const others = [...new Set([null, FAILS, ...literals])];

  /** @type {unknown[][]} */
  const plans = [[]];
  for (const plan of plans) {
    const chosen = [...plan];
    let failed = false;
    await afterReplay(async (lifecycle) => void (failed = await fails(lifecycle, chosen)));
    if (!failed) return false;

    for (let i = plan.length; i < chosen.length; i++) plans.push(...others.map((o) => [...chosen.slice(0, i), o]));
    if (plans.length > MAX_TRIALS) return false;
  }
  return true;
}

/**
 * Throws the errors, and reports whether they end the workflow.
 * @param {Lifecycle} lifecycle
 * @param {unknown[]} outcomes The outcomes of the operations that follow. The list is extended if there are more.
 */
async function fails(lifecycle, outcomes) {
  const { execution, journal, request, scheduler } = lifecycle;
  journal.begin({ step: request.step, tag: "trial", now: request.now }, true);

  /** @type {Error[]} */
  const thrown = [];
  const reject = (/** @type {import("../workflow/scheduler.js").Operation} */ operation, /** @type {any} */ error) => {
    thrown.push(error);
    operation.reject(error);
  };

  let assumed = 0;
  for (let round = 0; round < MAX_ROUNDS && !lifecycle.error; round++) {
    for (const gather of execution.gathers.failing()) reject(gather.operation, failureOf(gather));
    for (const [id, { kind }] of execution.open) {
      if (!ASSUMED.includes(kind) || !execution.isNew(id)) continue;

      if (kind !== "sleep" && assumed === outcomes.length) outcomes.push(LARGE);
      const outcome = kind === "sleep" ? undefined : outcomes[assumed++];
      if (outcome === FAILS) reject(execution.close(id), new Failure("", { retry: false }));
      else execution.close(id).resolve(outcome);
    }
    await scheduler.run();
  }

  // After an assumed result, an unrelated error may only be due to that result.
  const { error } = lifecycle;
  return error !== undefined && (assumed === 0 || thrown.some((cause) => follows(error, cause)));
}

/**
 * Reports whether an error is the cause itself, or refers to it.
 * @param {Error} error
 * @param {Error} cause
 */
function follows(error, cause) {
  return error === cause || error.cause === cause || (cause.message !== "" && error.message.includes(cause.message));
}
