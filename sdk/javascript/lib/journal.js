// A workflow's stored state. docs/reference/sdk.md describes its format, which both SDKs share.

import { Stuck } from "./errors.js";
import { isObject } from "./json.js";

/** @import { Fields } from "./json.js" */

const VERSION = 1;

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
  #position = 0;

  /** @param {unknown} state */
  constructor(state) {
    state ??= { postrider_journal: VERSION, journal: [] };
    if (!isJournal(state)) {
      throw new Stuck("the run's state is not the journal of a workflow; it was written by another kind of agent");
    }
    if (state.postrider_journal !== VERSION) {
      throw new Stuck(`the run's journal has version ${state.postrider_journal}; update this SDK with postrider sdk`);
    }

    /** @type {Fields[]} */
    this.entries = [...state.journal];
    /** @type {string[]} */
    this.changes = [...(state.changed ?? [])];
    /** @type {Fields | undefined} An entry that is committed, but not yet applied. */
    this.next = state.next;
  }

  /**
   * @param {Fields} entry
   * @param {boolean} live
   */
  begin(entry, live) {
    this.entry = entry;
    this.live = live;
    this.#position = 0;
    if (live) this.entries.push(entry);
  }

  /** @returns {string | undefined} The entry's next recorded operation. */
  get expected() {
    return this.entry.ops?.[this.#position];
  }

  /**
   * Records an operation and returns its ID. In a replay, it returns undefined if another operation was recorded.
   * @param {string} operation
   */
  record(operation) {
    if (this.live) (this.entry.ops ??= []).push(operation);
    else if (operation !== this.expected) return undefined;
    return `${this.entry.tag}.${this.#position++}`;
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
   * Returns the state to store. The status is only for people, and comes first so that they see it.
   * @param {Fields} status
   */
  state(status) {
    const optional = Object.entries({ ...status, changed: this.changes, next: this.next });
    const present = optional.filter(([, value]) => value && Object.keys(value).length > 0);
    return { postrider_journal: VERSION, ...Object.fromEntries(present), journal: this.entries };
  }
}
