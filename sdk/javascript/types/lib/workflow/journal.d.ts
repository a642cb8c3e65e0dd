/**
 * Returns what Journal.state would have returned with a next entry.
 * @param {Fields} state One without that member.
 * @param {Fields} next
 * @returns {Fields}
 */
export function withNext({ inherited, original_name, journal, ...earlier }: Fields, next: Fields): Fields;
export const VERSION: 4;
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
    /**
     * @param {unknown} state
     * @param {string} [originalName] The request's. A run may learn it later, so the journal keeps the first answer.
     */
    constructor(state: unknown, originalName?: string);
    /** @type {Fields} */
    entry: Fields;
    live: boolean;
    position: number;
    /** The entry is replayed with the older rules for values. */
    isInherited: boolean;
    text: JournalText;
    /** @type {Fields[]} */
    entries: Fields[];
    /** @type {string[]} */
    changes: string[];
    /** @type {Fields | undefined} An entry that is committed, but not yet applied. */
    next: Fields | undefined;
    /** @type {unknown} The latest value of ctx.status. */
    progress: unknown;
    /** @type {Usage | undefined} The totals of the run's model requests. */
    usage: Usage | undefined;
    /** @type {Usage | undefined} The part of usage that this step has added. */
    newUsage: Usage | undefined;
    /** The index at which the step's replay begins. The code has seen the earlier entries, or has been given up. */
    first: number;
    started: boolean;
    ended: boolean;
    aborted: boolean;
    hasInputs: boolean;
    /** @type {Fields | undefined} */
    asker: Fields | undefined;
    /** @type {Fields | undefined} */
    cancel: Fields | undefined;
    /** @type {Leftover | undefined} */
    leftover: Leftover | undefined;
    /** @type {number} How many entries an SDK has written whose rules for values were different. */
    inherited: number;
    /** @type {string | undefined} */
    originalName: string | undefined;
    /**
     * Continues with a later state whose journal begins with these entries. It reports whether a replay of that state
     * would have read them in the same way.
     * @param {Fields} state
     */
    resume(state: Fields): boolean;
    /**
     * @param {Fields} entry
     * @param {boolean} live
     */
    begin(entry: Fields, live: boolean): void;
    /**
     * Drops the history.
     * @param {Fields[]} [unread] The inputs to keep.
     */
    clear(unread?: Fields[]): void;
    /**
     * Counts a model's reply, unless an earlier step has done so.
     * @param {number} input
     * @param {number} output
     */
    addUsage(input: number, output: number): void;
    /** @returns {string | undefined} The entry's next recorded operation. */
    get expected(): string | undefined;
    /** The ID that the next operation gets. */
    get nextId(): string;
    /**
     * Records an operation and returns its ID. In a replay, it returns undefined if another operation was recorded.
     * @param {string} operation
     */
    record(operation: string): string | undefined;
    /**
     * Reports whether the SDK adds an operation of its own. A replay follows the entry, whose rules may be older.
     * @param {string} operation
     * @param {boolean} wanted
     */
    decide(operation: string, wanted: boolean): boolean;
    /**
     * Is like decide, and also records the operation.
     * @param {string} operation
     */
    adopt(operation: string, wanted?: boolean): boolean;
    /**
     * Returns the checksum of the next recorded operation if that is a failed call of a tool. Such a call has not acted, so
     * the code may correct the arguments of an undo before the run is resumed.
     * @param {string} tool
     */
    failedChecksum(tool: string): string | undefined;
    /**
     * Returns what the current entry notes about the JavaScript code, for reading and writing.
     * @param {Topic} topic
     * @returns {Fields}
     */
    notes(topic: Topic): Fields;
    /**
     * @param {Topic} topic
     * @param {number} first The index of the first entry to read.
     * @returns {[string, any][]}
     */
    allNotes(topic: Topic, first: number): [string, any][];
    /**
     * Describes a difference between the code at a source line and the entry that is being replayed.
     * @param {string} where
     * @param {string} action
     */
    mismatch(where: string, action: string): Stuck;
    /**
     * Is like mismatch, for an operation. The node compares its effect with the stored one.
     * @param {string} where
     * @param {string} operation
     * @param {Fields} [effect]
     */
    otherOperation(where: string, operation: string, effect?: Fields): Stuck;
    /**
     * Returns the state to store. The status comes first, so that people see it.
     * @param {Fields} status
     * @returns {Fields}
     */
    state(status: Fields): Fields;
    #private;
}
/**
 * An item of the undo list: an effect for a field of the reply, and the operation that records it.
 */
export type Undo = {
    field: string;
    effect: Fields;
    name: string;
    checksum: string;
    /**
     * The action that it probably reverses, which the node needs after a restore.
     */
    after?: string | undefined;
    retry?: number | undefined;
    /**
     * In seconds.
     */
    backoff?: number | undefined;
};
/**
 * What an abort must finish.
 */
export type Leftover = {
    undo: Undo[];
    open: Fields[];
    not_undone?: boolean;
};
export type Topic = "classes" | "defaults" | "functions" | "parameters" | "values" | "gathers";
export type Usage = {
    turns: number;
    input_tokens: number;
    output_tokens: number;
};
import type { Fields } from "../base/json.js";
import { JournalText } from "./journaltext.js";
import { Stuck } from "../base/errors.js";
