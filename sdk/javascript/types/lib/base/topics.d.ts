/** @param {string} text */
export function checkFilter(text: string): void;
/**
 * Reports whether some topic matches both filters. A topic is a filter that matches only itself.
 * @param {string} first
 * @param {string} second
 */
export function overlap(first: string, second: string): boolean;
/**
 * Reports whether every topic that matches the second filter also matches the first.
 * @param {string} first
 * @param {string} second
 */
export function covers(first: string, second: string): boolean;
