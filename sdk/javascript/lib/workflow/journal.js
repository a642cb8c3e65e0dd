// A workflow's stored state. The Python SDK's journal.py describes its format, which both SDKs share.

import { Stuck } from "../base/errors.js";
import { encode, stringify, withoutEmpty } from "../base/json.js";
import { isJournal } from "../base/limits.js";
import { JournalText } from "./journaltext.js";

/** @import { Fields } from "../base/json.js" */

const MAX_SHOWN_EFFECT = 1 << 20; // bytes

export const VERSION = 4;

/**
 * An item of the undo list: an effect for a field of the reply, and the operation that records it.
 * @typedef {object} Undo
 * @property {string} field
 * @property {Fields} effect
 * @property {string} name
 * @property {string} checksum
 * @property {string} [after] The action that it probably reverses, which the node needs after a restore.
 * @property {number} [retry]
 * @property {number} [backoff] In seconds.
 */

/** @typedef {{ undo: Undo[], open: Fields[], not_undone?: boolean }} Leftover What an abort must finish. */
/** @typedef {"classes" | "defaults" | "functions" | "parameters" | "values" | "gathers"} Topic */
/** @typedef {{ turns: number, input_tokens: number, output_tokens: number }} Usage */

/** The entries of a run, and the position within the entry that is being replayed or written. */
export class Journal {
  /** @type {Fields} */
  entry = {};
  live = false;
  position = 0;
  /** The entry is replayed with the older rules for values. */
  isInherited = false;
  text = new JournalText();

  /** @type {Fields[]} */
  entries = [];
  /** @type {string[]} */
  changes = [];
  /** @type {Fields | undefined} An entry that is committed, but not yet applied. */
  next;
  /** @type {unknown} The latest value of ctx.status. */
  progress;
  /** @type {Usage | undefined} The totals of the run's model requests. */
  usage;
  /** @type {Usage | undefined} The part of usage that this step has added. */
  newUsage;
  /** The index at which the step's replay begins. The code has seen the earlier entries, or has been given up. */
  first = 0;

  // These describe the request's state, without the entry of the current step.
  started = false;
  ended = false;
  aborted = false;
  hasInputs = false;
  /** @type {Fields | undefined} */
  asker;
  /** @type {Fields | undefined} */
  cancel;
  /** @type {Leftover | undefined} */
  leftover;

  /** @type {Fields | undefined} The latest start or abort. */
  #start;
  #loaded = 0;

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

    const upgraded = state.postrider_journal < 4;
    /** @type {number} How many entries an SDK has written whose rules for values were different. */
    this.inherited = upgraded ? state.journal.length : (state.inherited ?? 0);
    /** @type {string | undefined} */
    this.originalName = upgraded ? originalName : state.original_name;
    this.#load(state);
  }

  /**
   * Continues with a later state whose journal begins with these entries. It reports whether a replay of that state
   * would have read them in the same way.
   * @param {Fields} state
   */
  resume(state) {
    const [applied, changes] = [this.entries.length, String(this.changes)];
    this.live = false;
    this.#load(state);
    if (this.first >= applied) return false;

    this.first = applied;
    return (
      state.postrider_journal === VERSION &&
      (state.inherited ?? 0) === this.inherited &&
      state.original_name === this.originalName &&
      String(this.changes) === changes
    );
  }

  /** @param {Fields} state */
  #load(state) {
    this.entries = [...state.journal];
    this.changes = [...(state.changed ?? [])];
    this.next = state.next;
    this.progress = state.progress;
    [this.usage, this.newUsage] = [state.usage, undefined];

    for (this.first = 0; this.#loaded < this.entries.length; this.#loaded++) {
      const entry = this.entries[this.#loaded];
      if (entry.kind === "start" || entry.kind === "abort") this.#start = entry;
      if (entry.kind === "abort") this.first = this.#loaded;
      if (entry.kind === "cancel") this.cancel ??= entry;
      if (entry.kind === "input") this.hasInputs = true;
    }

    const start = this.next?.kind === "start" ? this.next : this.#start;
    this.started = start !== undefined;
    this.ended = "outcome" in state;
    this.aborted = start?.kind === "abort";
    this.asker = start?.asker;

    const known = state.postrider_journal > 1 && !this.ended && !this.aborted;
    const { undo, open, not_undone } = state;
    this.leftover = known ? { undo: undo ?? [], open: open ?? [], not_undone } : undefined;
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

  /**
   * Counts a model's reply, unless an earlier step has done so.
   * @param {number} input
   * @param {number} output
   */
  addUsage(input, output) {
    const add = ({ turns = 0, input_tokens = 0, output_tokens = 0 } = {}) => {
      return { turns: turns + 1, input_tokens: input_tokens + input, output_tokens: output_tokens + output };
    };
    if (this.live) [this.usage, this.newUsage] = [add(this.usage), add(this.newUsage)];
  }

  /** @returns {string | undefined} The entry's next recorded operation. */
  get expected() {
    return this.entry.ops?.[this.position];
  }

  /** The ID that the next operation gets. */
  get nextId() {
    return `${this.entry.tag}.${this.position}`;
  }

  /**
   * Records an operation and returns its ID. In a replay, it returns undefined if another operation was recorded.
   * @param {string} operation
   */
  record(operation) {
    if (this.live) (this.entry.ops ??= []).push(operation);
    else if (operation !== this.expected) return undefined;

    const id = this.nextId;
    this.position++;
    return id;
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
   * @param {number} first The index of the first entry to read.
   * @returns {[string, any][]}
   */
  allNotes(topic, first) {
    return this.entries.slice(first).flatMap((entry) => Object.entries(entry.js?.[topic] ?? {}));
  }

  /**
   * Describes a difference between the code at a source line and the entry that is being replayed.
   * @param {string} where
   * @param {string} action
   */
  mismatch(where, action) {
    const recorded = this.expected === undefined ? "nothing more" : `"${this.expected}"`;
    const remedy =
      this.expected === "interrupt"
        ? "let the run end with the old code, which has stopped its gather: restore that"
        : "restore the old code or guard the change with ctx.changed";
    return new Stuck(
      `the code does not match the run's journal: ${where} now ${action}, but step ${this.entry.step} recorded ` +
        `${recorded}; ${remedy}, then resume the run`,
    );
  }

  /**
   * Is like mismatch, for an operation. The node compares its effect with the stored one.
   * @param {string} where
   * @param {string} operation
   * @param {Fields} [effect]
   */
  otherOperation(where, operation, effect) {
    const error = this.mismatch(where, `does "${operation}"`);
    if (effect === undefined) return error;

    const plain = encode(effect);
    const fits = Buffer.byteLength(stringify(plain)) <= MAX_SHOWN_EFFECT;
    error.mismatch = { id: `${this.entry.tag}.${this.position}`, operation, effect: fits ? plain : undefined };
    return error;
  }

  /**
   * Returns the state to store. The status comes first, so that people see it.
   * @param {Fields} status
   * @returns {Fields}
   */
  state(status) {
    const { changes: changed, next, inherited, originalName: original_name, usage } = this;
    const optional = [{ usage }, status, { changed, next, inherited, original_name }].map(withoutEmpty);
    if (this.progress != null) optional.unshift({ progress: this.progress });
    return Object.assign({ postrider_journal: VERSION }, ...optional, { journal: this.entries });
  }
}

/**
 * Returns what Journal.state would have returned with a next entry.
 * @param {Fields} state One without that member.
 * @param {Fields} next
 * @returns {Fields}
 */
export function withNext({ inherited, original_name, journal, ...earlier }, next) {
  return { ...earlier, ...withoutEmpty({ next, inherited, original_name }), journal };
}
