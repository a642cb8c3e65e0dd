/** Wraps the methods that all asynchronous clients use. Only a process that takes a workflow's steps loads them. */
export function watchSideEffects(): void;
/**
 * Wraps a method, and returns a function that restores it.
 * @param {any} object
 * @param {string} name
 * @param {(original: Function, self: unknown, args: any[]) => unknown} wrapper
 */
export function replace(object: any, name: string, wrapper: (original: Function, self: unknown, args: any[]) => unknown): () => undefined;
export const REMEDY: "every step repeats it, so move it into a tool, or into ctx.run if it only reads";
