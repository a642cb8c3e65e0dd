// Reads the names and the literal defaults of a function's parameters from its source.

import { isShort, nesting, sourceOf, stem, tokenize } from "../base/source.js";

/**
 * @typedef {object} Signature
 * @property {string[]} names
 * @property {string} [uses] The order in which a minified function uses its parameters.
 */

const NAME = /^[\p{ID_Start}$_][\p{ID_Continue}$]*$/u;

/**
 * Returns undefined unless every parameter is a plain name, with or without a default.
 * @param {Function} fn
 */
export function readParameters(fn) {
  const list = parameterTokens(fn);
  if (!list?.every(([name, next = "="]) => NAME.test(name) && next === "=")) return undefined;
  return list.map((tokens) => ({ name: tokens[0], optional: tokens.length > 1 }));
}

/**
 * Returns for each parameter its literal default, and those of its fields if it is destructured.
 * @param {Function} fn
 * @returns {{ literal?: unknown, fields?: Record<string, unknown> }[]}
 */
export function readDefaults(fn) {
  return (parameterTokens(fn) ?? []).map((tokens) => {
    return {
      literal: literalAfter(tokens, "="),
      fields: tokens[0] === "{" ? literalFields(split(tokens, "=")[0], "=") : undefined,
    };
  });
}

/**
 * Returns the first parameter, or a variable that is destructured from it, if the function assigns to it.
 * @param {Function} fn
 */
export function assignedParameter(fn) {
  const [first = []] = parameterTokens(fn) ?? [];
  const names = first.filter((token, i) => NAME.test(token) && [",", "}", undefined].includes(first[i + 1]));
  const code = tokenize(sourceOf(fn))
    .map((token) => (/^["'`]/.test(token) ? '""' : token))
    .join(" ");

  return names.find((name) => {
    const variable = `(?<!\\.) ${name.replaceAll("$", "\\$")} `;
    const assigned = `${variable}(([-+*/%] )?= (?!=)|\\+ \\+|- -)|(\\+ \\+|- -)${variable}(?![.[])`;
    return new RegExp(assigned).test(code) && !new RegExp(`(let|const|var)${variable}`).test(code);
  });
}

/**
 * Returns the tokens of each parameter. A default that has a template, a regular expression or a division gives
 * undefined, because only a full parser can find its end.
 * @param {Function} fn
 */
function parameterTokens(fn) {
  const source = sourceOf(fn);
  if (/\{\s*\[native code\]\s*\}$/.test(source)) return undefined;

  const tokens = [];
  let [depth, previous] = [0, ""];
  for (const token of tokenize(source)) {
    if (token === "/" || token[0] === "`") return undefined;

    if (depth === 0) {
      if (token === "=>") return [[previous]];
      if (token === "[" || token === "{") return undefined; // a computed method name, or a class
      if (token === "(") depth = 1;
      previous = token;
    } else if (depth === 1 && token === ")") {
      return split(tokens, ",").filter(({ length }) => length > 0);
    } else {
      depth += nesting(token);
      tokens.push(token);
    }
  }
  return undefined;
}

/**
 * Splits tokens at each separator outside brackets.
 * @param {string[]} tokens
 * @param {string} separator
 */
function split(tokens, separator) {
  /** @type {string[][]} */
  const parts = [[]];
  let depth = 0;
  for (const token of tokens) {
    depth += nesting(token);
    if (depth === 0 && token === separator) parts.push([]);
    else parts[parts.length - 1].push(token);
  }
  return parts;
}

/**
 * Returns the value of a number or a product, a boolean, a simple string or an object, also as a minifier writes it.
 * @param {string[]} tokens
 * @returns {unknown}
 */
function literal(tokens) {
  const text = tokens.join("");
  if (/^(true|false|![01])$/.test(text)) return text === "true" || text === "!0";
  if (tokens.length === 1 && /^["'][^\\]*$/.test(text)) return text.slice(1, -1);
  if (tokens[0] === "{" && tokens.at(-1) === "}") return literalFields(tokens, ":");

  const factors = text.split("*").map((part) => (/^[-.\d]/.test(part) ? Number(part.replaceAll("_", "")) : NaN));
  const number = factors.reduce((product, factor) => product * factor);
  return Number.isFinite(number) ? number : undefined;
}

/**
 * @param {string[]} tokens
 * @param {string} separator
 */
function literalAfter(tokens, separator) {
  const parts = split(tokens, separator);
  return parts.length === 2 ? literal(parts[1]) : undefined;
}

/**
 * Returns the fields of an object or a pattern that have a literal after the separator.
 * @param {string[]} tokens
 * @param {string} separator
 */
function literalFields(tokens, separator) {
  const fields = split(tokens.slice(1, -1), ",").map((field) => {
    return [literal(field.slice(0, 1)) ?? field[0], literalAfter(field, separator)];
  });
  return Object.fromEntries(fields.filter(([, value]) => value !== undefined));
}

/**
 * @param {Function} fn
 * @param {string[]} names
 * @returns {Signature}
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
