// Reads the names of a function's parameters from its source.

const NAME = /^[\p{ID_Start}$_][\p{ID_Continue}$]*$/u;
const TOKEN = /\s+|\/\/.*|\/\*[^]*?\*\/|(["'])(?:\\[^]|(?!\1)[^\\])*\1|[\p{ID_Continue}$]+|=>|[^]/gu;

/**
 * Returns undefined unless every parameter is a plain name, with or without a default. A default that has a template, a
 * regular expression or a division also gives undefined, because only a full parser can find its end.
 * @param {Function} fn
 * @returns {{ name: string, optional: boolean }[] | undefined}
 */
export function readParameters(fn) {
  const source = Function.prototype.toString.call(fn);
  if (/\{\s*\[native code\]\s*\}$/.test(source)) return undefined;

  /** @type {string[][]} The tokens of each parameter. */
  const list = [[]];
  let [depth, previous] = [0, ""];
  for (const [token] of source.matchAll(TOKEN)) {
    if (/^(\s|\/[/*])/.test(token)) continue;
    if (token === "/" || token === "`") return undefined;

    if (depth === 0) {
      if (token === "=>") return named([[previous]]);
      if (token === "[" || token === "{") return undefined; // a computed method name, or a class
      if (token === "(") depth = 1;
      previous = token;
    } else if (depth === 1 && token === ")") {
      return named(list.filter((tokens) => tokens.length > 0));
    } else if (depth === 1 && token === ",") {
      list.push([]);
    } else {
      depth += Number("([{".includes(token)) - Number(")]}".includes(token));
      list[list.length - 1].push(token);
    }
  }
  return undefined;
}

/** @param {string[][]} list */
function named(list) {
  if (!list.every(([name, next = "="]) => NAME.test(name) && next === "=")) return undefined;
  return list.map((tokens) => ({ name: tokens[0], optional: tokens.length > 1 }));
}
