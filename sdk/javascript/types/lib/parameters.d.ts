/**
 * Returns undefined unless every parameter is a plain name, with or without a default. A default that has a template, a
 * regular expression or a division also gives undefined, because only a full parser can find its end.
 * @param {Function} fn
 * @returns {{ name: string, optional: boolean, literal?: unknown }[] | undefined}
 */
export function readParameters(fn: Function): {
    name: string;
    optional: boolean;
    literal?: unknown;
}[] | undefined;
/**
 * @param {Function} fn
 * @param {string[]} names
 * @returns {import("./signatures.js").Signature}
 */
export function signatureOf(fn: Function, names: string[]): import("./signatures.js").Signature;
/**
 * Returns the parameters for the keys of a call if a bundler has only added or removed suffixes.
 * @param {string[]} keys
 * @param {string[]} names
 */
export function matchByStem(keys: string[], names: string[]): string[] | undefined;
