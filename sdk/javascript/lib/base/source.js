// Reads the source of functions, to recognize them after a formatter, a bundler or a minifier has rewritten it.

const TOKEN = /\s+|\/\/.*|\/\*[^]*?\*\/|(["'`])(?:\\[^]|(?!\1)[^\\])*\1|[\p{ID_Continue}$]+|=>|\.\.\.|[^]/gu;

/** @param {Function} fn */
export function sourceOf(fn) {
  return Function.prototype.toString.call(fn);
}

/**
 * Returns the tokens without spaces and comments. It does not recognize a regular expression.
 * @param {string} source
 */
export function tokenize(source) {
  return (source.match(TOKEN) ?? []).filter((token) => !/^(\s|\/[/*])/.test(token));
}

/**
 * Returns by how much a token changes the depth of brackets.
 * @param {string} token
 */
export function nesting(token) {
  return Number("([{".includes(token)) - Number(")]}".includes(token));
}

/**
 * Reports whether a minifier may have chosen a name.
 * @param {string} name
 */
export function isShort(name) {
  return name.length <= 2;
}

/**
 * Removes what bundlers add to make a name unique, as in order2, order$1 and _Order.
 * @param {string} name
 */
export function stem(name) {
  return name.replace(/^_(?=.)|(?<=\D)[2-9]$|(?<=.)\$\d+$/g, "");
}

/**
 * Reports whether a bundler or a minifier may have turned one name into the other.
 * @param {string} a
 * @param {string} b
 */
export function mayBeRenamed(a, b) {
  return isShort(a) || isShort(b) || stem(a) === stem(b);
}
