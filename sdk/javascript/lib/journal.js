// A workflow's stored state. docs/reference/sdk.md describes its format, which both SDKs share.

import { Stuck } from "./errors.js";
import { isObject, withoutEmpty } from "./json.js";

/** @import { Fields } from "./json.js" */

export const VERSION = 4;

/** @typedef {{ undo: import("./undo.js").Undo[], open: Fields[] }} Leftover What an abort must finish. */
/** @typedef {"classes" | "defaults" | "functions" | "parameters"} Topic */

/**
 * @param {unknown} state
 * @returns {state is Fields}
 */
export function isJournal(state) {
  return isObject(state) && "postrider_journal" in state;
}

/** The entries of a run, and the position within the entry that is being replayed or written. */
export class Journal {
  /** @type {Fields} */
  entry = {};
  live = false;
  position = 0;
  /** The entry is replayed with the older rules for values. */
  isInherited = false;

  /**
   * @param {unknown} state
   * @param {string} [originalName] The request's. A run may learn it later, so the journal keeps the first answer.
   */
  constructor(state, originalName) {
    state ??= { postrider_journal: VERSION, original_name: originalName, journal: [] };
    if (!isJournal(state)) {
      throw new Stuck("the run's state is not the journal of a workflow; it was written by another kind of agent");
    }
    if (![1, 2, 3, VERSION].includes(state.postrider_journal)) {
      throw new Stuck(`the run's journal has version ${state.postrider_journal}; update this SDK with postrider sdk`);
    }

    /** @type {Fields[]} */
    this.entries = [...state.journal];
    /** @type {string[]} */
    this.changes = [...(state.changed ?? [])];
    /** @type {Fields | undefined} An entry that is committed, but not yet applied. */
    this.next = state.next;

    const upgraded = state.postrider_journal < 4;
    /** @type {number} How many entries an SDK has written whose rules for values were different. */
    this.inherited = upgraded ? this.entries.length : (state.inherited ?? 0);
    /** @type {string | undefined} */
    this.originalName = upgraded ? originalName : state.original_name;

    const start = [...this.entries, this.next].findLast((entry) => entry?.kind === "start" || entry?.kind === "abort");
    this.started = start !== undefined;
    this.ended = "outcome" in state;
    this.aborted = start?.kind === "abort";
    /** A replay begins at the latest abort, because the code before it has been given up. */
    this.first = start && this.aborted ? this.entries.indexOf(start) : 0;
    /** @type {Fields | undefined} */
    this.asker = start?.asker;

    const known = state.postrider_journal > 1 && !this.ended && !this.aborted;
    /** @type {Leftover | undefined} */
    this.leftover = known ? { undo: state.undo ?? [], open: state.open ?? [] } : undefined;
  }

  /**
   * @param {Fields} entry
   * @param {boolean} live
   */
  begin(entry, live) {
    this.entry = entry;
    this.live = live;
    this.position = 0;
    this.isInherited = !live && this.inherited > 0 && entry.step <= this.entries[this.inherited - 1]?.step;
    if (live) this.entries.push(entry);
  }

  /**
   * Drops the history.
   * @param {Fields[]} [unread] The inputs to keep.
   */
  clear(unread = []) {
    this.entries = unread.map(({ step, tag, now, kind, type, data, types, form }) => {
      return { step, tag, now, kind, type, data, types, form };
    });
    this.inherited = 0;
  }

  /** @returns {string | undefined} The entry's next recorded operation. */
  get expected() {
    return this.entry.ops?.[this.position];
  }

  /**
   * Records an operation and returns its ID. In a replay, it returns undefined if another operation was recorded.
   * @param {string} operation
   */
  record(operation) {
    if (this.live) (this.entry.ops ??= []).push(operation);
    else if (operation !== this.expected) return undefined;
    return `${this.entry.tag}.${this.position++}`;
  }

  /**
   * Reports whether the SDK adds an operation of its own. A replay follows the entry, whose rules may be older.
   * @param {string} operation
   * @param {boolean} wanted
   */
  decide(operation, wanted) {
    return this.live ? wanted : operation === this.expected;
  }

  /**
   * Is like decide, and also records the operation.
   * @param {string} operation
   */
  adopt(operation, wanted = true) {
    return this.decide(operation, wanted) && this.record(operation) !== undefined;
  }

  /**
   * Returns the checksum of the next recorded operation if that is a failed call of a tool. Such a call has not acted, so
   * the code may correct the arguments of an undo before the run is resumed.
   * @param {string} tool
   */
  failedChecksum(tool) {
    if (!this.expected?.startsWith(`call ${tool} `)) return undefined;

    const result = this.entries.findLast(({ op }) => op === `${this.entry.tag}.${this.position}`);
    return ["error", "rejected"].includes(result?.status) ? this.expected.split(" ").at(-1) : undefined;
  }

  /**
   * Returns what the current entry notes about the JavaScript code, for reading and writing.
   * @param {Topic} topic
   * @returns {Fields}
   */
  notes(topic) {
    const notes = (this.entry.js ??= {});
    return Object.setPrototypeOf((notes[topic] ??= {}), null);
  }

  /**
   * @param {Topic} topic
   * @returns {[string, any][]}
   */
  allNotes(topic) {
    return this.entries.flatMap((entry) => Object.entries(entry.js?.[topic] ?? {}));
  }

  /**
   * Describes a difference between the code at a source line and the entry that is being replayed.
   * @param {string} where
   * @param {string} action
   */
  mismatch(where, action) {
    const recorded = this.expected === undefined ? "nothing more" : `"${this.expected}"`;
    return new Stuck(
      `the code does not match the run's journal: ${where} now ${action}, but step ${this.entry.step} recorded ` +
        `${recorded}; restore the old code or guard the change with ctx.changed, then resume the run`,
    );
  }

  /**
   * Returns the state to store. The status comes first, so that people see it.
   * @param {Fields} status
   */
  state(status) {
    const { changes: changed, next, inherited, originalName: original_name } = this;
    const optional = withoutEmpty({ ...status, changed, next, inherited, original_name });
    return { postrider_journal: VERSION, ...optional, journal: this.entries };
  }
}
