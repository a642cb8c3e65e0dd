/**
 * Reports whether the workflow fails after each combination of outcomes of the operations that its errors lead to.
 * @param {Function} workflow
 * @param {(body: (lifecycle: Lifecycle) => Promise<void>) => Promise<void>} afterReplay Runs the body in a new step.
 */
export function willFail(workflow: Function, afterReplay: (body: (lifecycle: Lifecycle) => Promise<void>) => Promise<void>): Promise<boolean>;
import type { Lifecycle } from "../workflow/lifecycle.js";
