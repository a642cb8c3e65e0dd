/**
 * Logs a warning once in this process. The items of an array count as one place.
 * @param {string} text Names the field and the remedy, but never the value.
 */
export function warn(text: string): void;
/** @type {Set<string>} */
export const warned: Set<string>;
