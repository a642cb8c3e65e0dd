/**
 * Returns the blocks in which the application's frames are.
 * @param {import("../../base/stack.js").Site} site
 */
export function finallyBlocks(site: import("../../base/stack.js").Site): Block[];
/** @param {string} source */
export function findBlocks(source: string): Block[];
/**
 * A finally block, the callback of a promise's finally, or a disposer.
 */
export type Block = {
    start: number;
    end: number;
};
