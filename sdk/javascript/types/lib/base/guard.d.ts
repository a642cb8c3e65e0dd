/** Wraps the methods that all asynchronous clients use. Only a process that takes a workflow's steps loads them. */
export function watchSideEffects(): void;
export const REMEDY: "every step repeats it, so move it into a tool, or into ctx.run if it only reads";
