// Reads the names of a function's parameters from its source.

import { isShort, nesting, sourceOf, stem, tokenize } from "./source.js";

const NAME = /^[\p{ID_Start}$_][\p{ID_Continue}$]*$/u;

/**
 * Returns undefined unless every parameter is a plain name, with or without a default. A default that has a template, a
 * regular expression or a division also gives undefined, because only a full parser can find its end.
 * @param {Function} fn
 * @returns {{ name: string, optional: boolean, literal?: unknown }[] | undefined}
 */
export function readParameters(fn) {
  const source = sourceOf(fn);
  if (/\{\s*\[native code\]\s*\}$/.test(source)) return undefined;

  /** @type {string[][]} The tokens of each parameter. */
  const list = [[]];
  let [depth, previous] = [0, ""];
  for (const token of tokenize(source)) {
    if (token === "/" || token[0] === "`") return undefined;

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
      depth += nesting(token);
      list[list.length - 1].push(token);
    }
  }
  return undefined;
}

/** @param {string[][]} list */
function named(list) {
  if (!list.every(([name, next = "="]) => NAME.test(name) && next === "=")) return undefined;
  return list.map((tokens) => ({ name: tokens[0], optional: tokens.length > 1, literal: literal(tokens.slice(2)) }));
}

/**
 * Returns the value of a default that is a number, a boolean or a simple string, also as a minifier writes it.
 * @param {string[]} tokens
 */
function literal(tokens) {
  const text = tokens.join("");
  if (/^(true|false|![01])$/.test(text)) return text === "true" || text === "!0";
  if (tokens.length === 1 && /^["'][^\\]*$/.test(text)) return text.slice(1, -1);

  const number = /^[-.\d]/.test(text) ? Number(text.replaceAll("_", "")) : NaN;
  return Number.isFinite(number) ? number : undefined;
}

/**
 * @param {Function} fn
 * @param {string[]} names
 * @returns {import("./signatures.js").Signature}
 */
export function signatureOf(fn, names) {
  const source = sourceOf(fn);
  if (names.length < 2 || !names.every(isShort) || /^[^)]*(,\s|\)\s)/.test(source)) return { names };

  const tokens = tokenize(source.slice(source.indexOf(")")));
  const used = tokens.filter((token, i) => names.includes(token) && tokens[i - 1] !== ".");
  return { names, uses: `(${[...new Set(used)].map((name) => names.indexOf(name))})` };
}

/**
 * Returns the parameters for the keys of a call if a bundler has only added or removed suffixes.
 * @param {string[]} keys
 * @param {string[]} names
 */
export function matchByStem(keys, names) {
  const free = names.filter((name) => !keys.includes(name));
  const found = keys.map((key) => (names.includes(key) ? [key] : free.filter((name) => stem(name) === stem(key))));
  return found.every(({ length }) => length === 1) && new Set(found.flat()).size === keys.length
    ? found.flat()
    : undefined;
}
