/**
 * Reports whether a workflow assigns to a variable that it shares with other runs. A replay would set it again.
 * @param {Function} workflow
 */
export function assignsShared(workflow: Function): boolean;
/**
 * Reports whether a function of ctx.run changes a variable of its workflow. A replay would discard that change.
 * @param {Function} fn
 * @param {Function} workflow
 */
export function changesCaller(fn: Function, workflow: Function): boolean;
