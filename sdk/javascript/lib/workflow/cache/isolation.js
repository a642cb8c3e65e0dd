// Finds code that relies on a replay to reset its variables, so that its workflow is not kept between steps.
//
// It reads only a function's own source, and ignores scopes. A false alarm only costs time.

import { nesting, sourceOf, tokenize } from "../../base/source.js";

const NAME = /^[\p{ID_Start}$_]/u;
const MAX_SOURCES = 1024;

// These match tokens with one space between them.
const ROOT = String.raw`(?<![.#]) ([\p{ID_Start}$_]\S*)`;
const PLACE = String.raw`${ROOT}(?: \. \S+| \[ [^\]]*\])*`;
const METHODS = "push|pop|shift|unshift|splice|sort|reverse|fill|set|add|delete|clear|next";
const MUTATION = new RegExp(
  String.raw`${PLACE} (?:(?:[-+*/%|&?] ){0,2}=(?! =)|\+ \+|- -|\. (?:${METHODS}) \()|(?:\+ \+|- -|delete|assign \()${ROOT}`,
  "gu",
);

/** @type {Map<string, { declared: Set<string>, mutated: string[] }>} */
const bySource = new Map();

/**
 * Reports whether a workflow seeds a generator, from which a function of ctx.run may draw too.
 * @param {Function} workflow
 */
export function seeds(workflow) {
  return /\bseed\(/.test(sourceOf(workflow));
}

/**
 * Reports whether a function of ctx.run changes a variable of its workflow. A replay would discard that change.
 * @param {Function} fn
 * @param {Function} workflow
 */
export function changesCaller(fn, workflow) {
  const { mutated } = variablesOf(fn);
  if (mutated.length === 0) return false;

  // Outside the workflow's own function, only an anonymous function is likely to be a closure.
  if (!sourceOf(workflow).includes(sourceOf(fn))) return fn.name === "";
  return mutated.some((name) => variablesOf(workflow).declared.has(name));
}

/**
 * Returns the variables that a function declares, and the other ones that it changes.
 * @param {Function} fn
 */
function variablesOf(fn) {
  const source = sourceOf(fn);
  const known = bySource.get(source);
  if (known) return known;

  const tokens = tokenize(source).map((token) => (/^["'`]/.test(token) ? '""' : token));
  const declared = new Set(["this", "let", "const", "var", ...tokens.flatMap((_, i) => declaredAt(tokens, i))]);
  const changed = [...tokens.join(" ").matchAll(MUTATION)].map((match) => match[1] ?? match[2]);

  const variables = { declared, mutated: changed.filter((name) => !declared.has(name)) };
  if (bySource.size >= MAX_SOURCES) bySource.clear();
  bySource.set(source, variables);
  return variables;
}

/**
 * Returns the names in the declaration or the parameter list that begins at a token.
 * @param {string[]} tokens
 * @param {number} start
 */
function declaredAt(tokens, start) {
  const namesAt = (/** @type {number} */ i) => tokens.slice(i, skip(tokens, i)).filter((token) => NAME.test(token));
  const following = tokens[skip(tokens, start)];
  const hasBody =
    tokens[start] === "(" && following === "{" && !/^(if|for|await|while|switch)$/.test(tokens[start - 1]);
  if (hasBody || following === "=>") return namesAt(start);
  if (!/^(let|const|var)$/.test(tokens[start])) return [];

  const names = [];
  for (let i = start; i < tokens.length && tokens[i] !== ";" && nesting(tokens[i]) >= 0; i = skip(tokens, i)) {
    if (i === start || tokens[i] === ",") names.push(...namesAt(i + 1));
  }
  return names;
}

/**
 * Returns the index after a token, or after the brackets that it opens.
 * @param {string[]} tokens
 * @param {number} index
 */
function skip(tokens, index) {
  let depth = 0;
  do depth += nesting(tokens[index++]);
  while (depth > 0 && index < tokens.length);
  return index;
}
