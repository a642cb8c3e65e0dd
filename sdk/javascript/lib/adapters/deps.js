// Repeats in the workflow what a tool of Vercel's AI SDK has done to its copy of a context.

import * as json from "../base/json.js";
import { isPlain } from "../values/verbatim.js";

/** @typedef {{ part: number, set: json.Fields, removed: string[] }} Change */

/** @type {WeakMap<object, Map<Promise<unknown>, Set<object>>>} Each workflow's calls, and the parts they may change. */
const queues = new WeakMap();

/** @param {json.Fields} options The options of a tool's execute. */
export const contextOf = (options) => options.context ?? options.experimental_context;

/**
 * Returns the objects and arrays of plain JSON, in the same order for a copy.
 * @param {any} value
 * @returns {any[]}
 */
export function partsOf(value) {
  if (typeof value !== "object" || value === null) return [];
  const keys = Object.keys(value).sort();
  return [value, ...keys.flatMap((key) => partsOf(value[key]))];
}

/**
 * Returns a function that lists the changes to a context from now on.
 * @param {unknown} context
 * @returns {() => Change[]}
 */
export function watch(context) {
  const marked = partsOf(context).map((value) => [value, { ...value }]);
  return () =>
    marked.flatMap(([value, before], part) => {
      const entries = Object.entries(value).filter(([key, item]) => item !== before[key] && item !== undefined);
      const removed = Object.keys(before).filter((key) => value[key] === undefined);
      for (const [key, item] of entries) {
        if (!isPlain(item, 1)) throw new TypeError(`the field ${key} of the context must stay plain JSON`);
      }
      return entries.length + removed.length > 0 ? [{ part, set: Object.fromEntries(entries), removed }] : [];
    });
}

/**
 * @param {any[]} parts
 * @param {Change[]} changes
 */
export function applyChanges(parts, changes) {
  for (const { part, set, removed } of changes) {
    const value = parts[part];
    for (const [key, item] of Object.entries(set)) json.set(value, key, json.copy(item));
    if (Array.isArray(value)) value.length -= removed.length;
    else for (const key of removed) delete value[key];
  }
}

/**
 * Starts a call after the workflow's earlier calls that could change a part of the context.
 * @param {object} workflow
 * @param {unknown} context
 * @param {() => Promise<unknown>} start
 */
export async function exclusive(workflow, context, start) {
  const parts = isPlain(context) ? partsOf(context).filter((part) => !Object.isFrozen(part)) : [];
  const queue = queues.getOrInsert(workflow, new Map());
  const earlier = [...queue.keys()].filter((call) => parts.some((part) => queue.get(call)?.has(part)));
  const call = earlier.length > 0 ? Promise.allSettled(earlier).then(start) : start();

  queue.set(call, new Set(parts));
  try {
    return await call;
  } finally {
    queue.delete(call);
  }
}
