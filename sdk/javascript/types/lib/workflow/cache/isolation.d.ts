/**
 * Reports whether a workflow sets a variable or other state that it shares with other runs, as each replay would.
 * @param {Function} workflow
 */
export function assignsShared(workflow: Function): boolean;
/**
 * Reports whether a function of ctx.run changes a variable of its workflow. A replay would discard that change.
 * @param {Function} fn
 * @param {Function} workflow
 */
export function changesCaller(fn: Function, workflow: Function): boolean;
