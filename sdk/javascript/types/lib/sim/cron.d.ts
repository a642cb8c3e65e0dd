/** @param {string} spec */
export function isLocal(spec: string): boolean;
/**
 * Formats the time in a tick's data.
 * @param {string} spec
 * @param {number} tick
 */
export function tickTime(spec: string, tick: number): string;
/**
 * Returns the first tick after a time, both in milliseconds.
 * @param {string} spec
 * @param {number} after
 */
export function nextTick(spec: string, after: number): number;
