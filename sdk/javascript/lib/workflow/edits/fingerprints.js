// Recognizes the functions of ctx.run and the classes of failures in a replay, although their names may have changed.

import { Stuck } from "../../base/errors.js";
import { sha256 } from "../../base/json.js";
import { isShort, mayBeRenamed, nesting, sourceOf, tokenize } from "../../base/source.js";

/**
 * NAME:SHAPE:CODE. CODE is a hash of a function's tokens, which reformatting keeps. SHAPE is a hash of its strings and
 * property names, which a minifier usually keeps too.
 * @typedef {string} Mark
 */

const VERSIONS = 3;
const RUN = /^run(?: (?![0-9a-f]{12}$)(\S+))?(?: ([0-9a-f]{12}))?$/;

const nameOf = (/** @type {Mark} */ mark) => mark.split(":")[0];
const shapeOf = (/** @type {Mark} */ mark) => mark.split(":")[1];

export class Fingerprints {
  #journal;
  #scheduler;
  /** @type {Set<Mark>} The latest version of each recorded function. */
  #recorded = new Set();
  /** @type {Set<Mark>} The functions that the code has passed. */
  #current = new Set();
  /** @type {Set<Mark>} Their earlier versions. */
  #replaced = new Set();
  /** @type {Map<Mark, { mark: Mark, where: string }>} By the old version, what has changed since the last step. */
  #changes = new Map();
  /** @type {Map<object, number>} For each entry, how many classes the code has tested. */
  #tests = new Map();

  /**
   * @param {import("../journal.js").Journal} journal
   * @param {import("../scheduler.js").Scheduler} scheduler
   */
  constructor(journal, scheduler) {
    this.#journal = journal;
    this.#scheduler = scheduler;
    this.load(0);
  }

  /** @param {number} first The index of the first entry whose notes are new. */
  load(first) {
    this.#changes.clear();
    for (const [, marks] of this.#journal.allNotes("functions", first)) this.#recorded.add(marks.at(-1));
  }

  /**
   * Records the function of the next operation, and returns the name that the operation has in the journal.
   * @param {Function} fn
   * @param {string} name
   */
  identify(fn, name) {
    const journal = this.#journal;
    const expected = RUN.exec(journal.expected ?? "");
    if (!journal.live && !expected) return name;

    const [mark, original] = [`${name}:${hashes(sourceOf(fn))}`, expected ? (expected[1] ?? "") : name];
    /** @type {Mark[]} */
    const marks = (journal.notes("functions")[journal.position] ??= []);
    const old = marks.at(-1) ?? original;
    if (name !== original && !isSameFunction(old, mark, fn)) return name;

    if (journal.live) {
      if (this.#replaced.has(mark) && !this.#current.has(mark)) this.#scheduler.halt(moved(this.#scheduler.caller()));
    } else if (old !== mark && old !== name) {
      this.#change(old, mark);
    }

    if (journal.live) this.#recorded.add(mark);
    if (old !== mark && marks.push(mark) > VERSIONS) marks.shift();
    for (const version of marks) (version === mark ? this.#current : this.#replaced).add(version);
    return original;
  }

  /**
   * Follows a replay. It throws if a function has moved to a line of the workflow that the run has not reached.
   * @param {Function} workflow
   */
  check(workflow) {
    if (this.#changes.size === 0) return;

    const written = runArguments(workflow);
    const marks = written.map((tokens) => `:${hashTokens(tokens)}`);
    const names = [...written.map((tokens) => tokens.join("")), ...[...this.#current].map(nameOf)];
    for (const [old, { mark, where }] of this.#changes) {
      const [before, now] = [nameOf(old), nameOf(mark)];
      const renamed = before !== "" && before !== now && !(isShort(before) && isShort(now));
      if (renamed ? names.includes(before) : marks.includes(old) && !this.#current.has(old)) throw moved(where);
    }
  }

  /**
   * Returns the function that decides instanceof for one failure. A replay gives a renamed class the recorded verdict.
   * @returns {(name: string, listed: boolean) => boolean}
   */
  classTest() {
    /** @type {Map<string, boolean>} */
    const verdicts = new Map();
    return (name, listed) => {
      if (!verdicts.has(name) && !this.#scheduler.halted) verdicts.set(name, this.#testClass(name, listed));
      return verdicts.get(name) ?? listed;
    };
  }

  /**
   * @param {string} name
   * @param {boolean} listed
   */
  #testClass(name, listed) {
    const { entry, live } = this.#journal;
    const [tests, position] = [this.#journal.notes("classes"), this.#tests.get(entry) ?? 0];
    this.#tests.set(entry, position + 1);
    if (live) tests[position] = [name, listed];

    const [recorded, verdict] = tests[position] ?? [name, listed];
    return mayBeRenamed(recorded, name) ? verdict : listed;
  }

  /**
   * @param {Mark} old
   * @param {Mark} mark
   */
  #change(old, mark) {
    if (this.#changes.get(old)?.mark === mark) return;

    const [where, before, now] = [this.#scheduler.caller(), shapeOf(old), shapeOf(mark)];
    const swapped = [...this.#changes].some(([a, b]) => shapeOf(a) === now && shapeOf(b.mark) === before);
    if (this.#recorded.has(mark) || (before !== now && swapped)) this.#scheduler.halt(moved(where));
    this.#changes.set(old, { mark, where });
  }
}

/**
 * @param {Mark} old Only a name if the entry has no fingerprint.
 * @param {Mark} mark
 * @param {Function} fn
 */
function isSameFunction(old, mark, fn) {
  const [before, now] = [nameOf(old), nameOf(mark)];
  if (before === now) return true;

  // A minifier drops the name of a function expression. Two short names say nothing.
  if (before === "" || now === "") return /^(async\s+)?function\b/.test(sourceOf(fn)) || shapeOf(old) === shapeOf(mark);
  return isShort(before) && isShort(now) ? shapeOf(old) === shapeOf(mark) : mayBeRenamed(before, now);
}

/** @param {string} where */
function moved(where) {
  return new Stuck(
    `the code does not match the run's journal: ${where} has a function of ctx.run that has changed places with ` +
      "another; restore the old code or guard the change with ctx.changed, then resume the run",
  );
}

/** @type {Map<string, string>} Keyed by source, because each replay makes its closures anew. */
const cache = new Map();

/** @param {string} source */
function hashes(source) {
  if (cache.size > 1024) cache.clear();
  if (!cache.has(source)) cache.set(source, hashTokens(tokenize(source)));
  return cache.get(source);
}

/** @param {string[]} tokens */
function hashTokens(tokens) {
  const code = tokens.filter((token) => !"(),;".includes(token)).map((token) => token.replace(/\\?['"]/g, '"'));
  const shape = new Set(code.filter((token, i) => token[0] === '"' || code[i - 1] === "."));
  return [[...shape].sort(), code].map((part) => sha256(part.join(" ")).slice(0, 8)).join(":");
}

/**
 * Returns the tokens of the first argument of each run(...) in a function.
 * @param {Function} fn
 */
function runArguments(fn) {
  const tokens = tokenize(sourceOf(fn));
  return tokens.flatMap((token, i) => {
    if (token !== "run" || tokens[i + 1] !== "(") return [];

    let end = i + 2;
    for (let depth = 0; end < tokens.length && (depth > 0 || !",)".includes(tokens[end])); end++) {
      depth += nesting(tokens[end]);
    }
    return [tokens.slice(i + 2, end)];
  });
}
