// Finds the finally blocks on a stack. Only the source shows such a block if no error has entered it.

import { readFileSync } from "node:fs";
import { applicationFrames } from "../../base/stack.js";

const COMMENT = String.raw`//.*|/\*[^]*?\*/`;
const STRING = String.raw`"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'|\x60(?:\\[^]|[^\x60\\])*\x60`;
const REGEXP = String.raw`/(?<=[(,=:!&|?]\s*/)(?:\\.|\[(?:\\.|[^\]\\\n])*\]|[^/[\\\n])+/`;
const OPENER = String.raw`\bfinally\s*[({]|\[Symbol\.(?:asyncD|d)ispose\]\(\)[^{]*\{`;
const TOKEN = new RegExp(`${COMMENT}|${STRING}|${REGEXP}|(${OPENER})|[(){}]`, "g");

/**
 * A finally block, the callback of a promise's finally, or a disposer.
 * @typedef {{ start: number, end: number }} Block
 */

/** @type {Map<string, { lines: number[], blocks: Block[] }>} By path. A line is given by its offset. */
const files = new Map();

/**
 * Returns the blocks in which the application's frames are.
 * @param {import("../../base/stack.js").Site} site
 */
export function finallyBlocks(site) {
  return [...applicationFrames(site)].flatMap(({ path, line, column }) => {
    const { lines, blocks } = files.getOrInsertComputed(path, read);
    const offset = lines[line - 1] + column - 1;
    return blocks.filter(({ start, end }) => start < offset && offset < end);
  });
}

/** @param {string} path */
function read(path) {
  try {
    const source = readFileSync(path, "utf8");
    const breaks = source.matchAll(/\n/g).map(({ index }) => index + 1);
    return { lines: [0, ...breaks], blocks: findBlocks(source) };
  } catch {
    return { lines: [], blocks: [] };
  }
}

/** @param {string} source */
export function findBlocks(source) {
  /** @type {Block[]} */
  const blocks = [];
  /** @type {(number | undefined)[]} For each open bracket, its offset if it begins a block. */
  const brackets = [];
  for (const { 0: token, 1: opener, index } of source.matchAll(TOKEN)) {
    if (opener) brackets.push(index + opener.length - 1);
    if (token === "(" || token === "{") brackets.push(undefined);

    const start = token === ")" || token === "}" ? brackets.pop() : undefined;
    if (start !== undefined) blocks.push({ start, end: index });
  }
  return blocks;
}
