/**
 * Returns the results to try for the operations in a catch block. A workflow that fails after each does not depend on them.
 * @param {Function} workflow
 */
export function results(workflow: Function): Set<string | boolean | null>;
/**
 * Follows a replay, and reports whether the errors end the workflow.
 * @param {import("./lifecycle.js").Lifecycle} lifecycle
 * @param {unknown} result Of each later operation.
 */
export function fails(lifecycle: import("./lifecycle.js").Lifecycle, result: unknown): Promise<boolean>;
