/**
 * Returns undefined unless every parameter is a plain name, with or without a default. A default that has a template, a
 * regular expression or a division also gives undefined, because only a full parser can find its end.
 * @param {Function} fn
 * @returns {{ name: string, optional: boolean }[] | undefined}
 */
export function readParameters(fn: Function): {
    name: string;
    optional: boolean;
}[] | undefined;
