/** @param {Function} fn */
export function sourceOf(fn: Function): string;
/**
 * Returns the tokens without spaces and comments. It does not recognize a regular expression.
 * @param {string} source
 */
export function tokenize(source: string): string[];
/**
 * Returns by how much a token changes the depth of brackets.
 * @param {string} token
 */
export function nesting(token: string): number;
/**
 * Reports whether a minifier may have chosen a name.
 * @param {string} name
 */
export function isShort(name: string): boolean;
/**
 * Removes what bundlers add to make a name unique, as in order2, order$1 and _Order.
 * @param {string} name
 */
export function stem(name: string): string;
/**
 * Reports whether a bundler or a minifier may have turned one name into the other.
 * @param {string} a
 * @param {string} b
 */
export function mayBeRenamed(a: string, b: string): boolean;
