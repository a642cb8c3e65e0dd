// Warnings at run time.

import { log } from "./errors.js";
import { currentScope } from "./scope.js";
import { runningLine } from "./stack.js";

const MAX_WARNINGS = 1000; // the keys of a record make the number of fields unbounded

/** @type {Set<string>} */
export const warned = new Set();

/**
 * Logs a warning once in this process. The items of an array count as one place.
 * @param {string} text Names the field and the remedy, but never the value.
 */
export function warn(text) {
  const key = text.replace(/\[\d+\]/g, "[]");
  if (warned.has(key) || warned.size >= MAX_WARNINGS || currentScope()?.workflow?.muted) return;

  warned.add(key);
  const line = runningLine();
  log(`warning: ${line ? `${line}: ` : ""}${text}`);
}
