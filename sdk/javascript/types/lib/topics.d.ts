/** @param {string} text */
export function checkFilter(text: string): void;
/**
 * Reports whether some topic matches both filters. A topic is a filter that matches only itself.
 * @param {string} first
 * @param {string} second
 */
export function overlap(first: string, second: string): boolean;
