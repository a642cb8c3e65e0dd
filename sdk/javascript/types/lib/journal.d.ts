/**
 * @param {unknown} state
 * @returns {state is Fields}
 */
export function isJournal(state: unknown): state is Fields;
/** The entries of a run, and the position within the entry that is being replayed or written. */
export class Journal {
    /** @param {unknown} state */
    constructor(state: unknown);
    /** @type {Fields} */
    entry: Fields;
    live: boolean;
    /** @type {Fields[]} */
    entries: Fields[];
    /** @type {string[]} */
    changes: string[];
    /** @type {Fields | undefined} An entry that is committed, but not yet applied. */
    next: Fields | undefined;
    /**
     * @param {Fields} entry
     * @param {boolean} live
     */
    begin(entry: Fields, live: boolean): void;
    /** @returns {string | undefined} The entry's next recorded operation. */
    get expected(): string | undefined;
    /**
     * Records an operation and returns its ID. In a replay, it returns undefined if another operation was recorded.
     * @param {string} operation
     */
    record(operation: string): string | undefined;
    /**
     * Describes a difference between the code at a source line and the entry that is being replayed.
     * @param {string} where
     * @param {string} action
     */
    mismatch(where: string, action: string): Stuck;
    /**
     * Returns the state to store. The status is only for people, and comes first so that they see it.
     * @param {Fields} status
     */
    state(status: Fields): {
        journal: Fields[];
        postrider_journal: number;
    };
    #private;
}
import type { Fields } from "./json.js";
import { Stuck } from "./errors.js";
