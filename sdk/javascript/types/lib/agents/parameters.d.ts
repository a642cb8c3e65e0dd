/**
 * Returns undefined unless every parameter is a plain name, with or without a default.
 * @param {Function} fn
 */
export function readParameters(fn: Function): {
    name: string;
    optional: boolean;
}[] | undefined;
/**
 * Returns for each parameter its literal default, and those of its fields if it is destructured.
 * @param {Function} fn
 * @returns {{ literal?: unknown, fields?: Record<string, unknown> }[]}
 */
export function readDefaults(fn: Function): {
    literal?: unknown;
    fields?: Record<string, unknown>;
}[];
/**
 * Returns the first parameter, or a variable that is destructured from it, if the function assigns to it.
 * @param {Function} fn
 */
export function assignedParameter(fn: Function): string | undefined;
/**
 * @param {Function} fn
 * @param {string[]} names
 * @returns {Signature}
 */
export function signatureOf(fn: Function, names: string[]): Signature;
/**
 * Returns the parameters for the keys of a call if a bundler has only added or removed suffixes.
 * @param {string[]} keys
 * @param {string[]} names
 */
export function matchByStem(keys: string[], names: string[]): string[] | undefined;
export type Signature = {
    names: string[];
    /**
     * The order in which a minified function uses its parameters.
     */
    uses?: string | undefined;
};
