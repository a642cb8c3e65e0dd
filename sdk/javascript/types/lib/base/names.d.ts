/** @param {string} text */
export function runName(text: string): string;
export const NAME: RegExp;
export const HASH_LENGTH: 10;
export const MAX_ORIGINAL_NAME: 255;
