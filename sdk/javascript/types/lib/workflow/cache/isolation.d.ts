/**
 * Reports whether a workflow seeds a generator, from which a function of ctx.run may draw too.
 * @param {Function} workflow
 */
export function seeds(workflow: Function): boolean;
/**
 * Reports whether a function of ctx.run changes a variable of its workflow. A replay would discard that change.
 * @param {Function} fn
 * @param {Function} workflow
 */
export function changesCaller(fn: Function, workflow: Function): boolean;
