export class Signatures {
    /**
     * @param {import("../journal.js").Journal} journal
     * @param {import("../scheduler.js").Scheduler} scheduler
     * @param {import("../../agents/tool.js").Tools} tools
     * @param {boolean} checking The request only asks whether the code can continue the run.
     */
    constructor(journal: import("../journal.js").Journal, scheduler: import("../scheduler.js").Scheduler, tools: import("../../agents/tool.js").Tools, checking: boolean);
    /** @type {string[]} Why a run that is checked may pause later. */
    warnings: string[];
    /** @param {number} first The index of the first entry whose notes are new. */
    load(first: number): void;
    /** Follows a replay, and frees what only one with changed code needs. */
    release(): void;
    /**
     * Notes a call or an undo that the code has requested.
     * @param {Tool | undefined} tool
     * @param {unknown} args
     * @param {string} checksum
     * @param {json.Fields} call
     */
    note(tool: Tool | undefined, args: unknown, checksum: string, call: json.Fields): void;
    /**
     * Starts a call with its retries. A replay has not checked the arguments that a retry sends again.
     * @template {{ done: boolean }} T
     * @param {json.Fields} call
     * @param {() => T} attempt
     * @param {(attempt: () => T) => T} start
     */
    guardRetries<T extends {
        done: boolean;
    }>(call: json.Fields, attempt: () => T, start: (attempt: () => T) => T): T;
    /**
     * Gives a replayed undo the notes of the stored one, which may be from an SDK before 0.7.0. If the code has
     * changed the undo, its receiver must check it.
     * @param {import("../journal.js").Undo} undo
     * @param {number} index
     */
    restoreNotes({ field, effect, name, checksum }: import("../journal.js").Undo, index: number): void;
    /**
     * Returns the checksum of a call under the names that its entry has used. stranded is the error for a call that the
     * tool would misread if the node still had to perform it.
     * @param {string} name
     * @param {string} checksum
     * @returns {{ checksum: string, stranded?: Stuck }}
     */
    recorded(name: string, checksum: string): {
        checksum: string;
        stranded?: Stuck;
    };
    /**
     * Returns the call of an undo with the current names, and with the defaults from the time of its registration.
     * @param {json.Fields} call
     */
    adapt(call: json.Fields): json.Fields;
    /**
     * Throws if a tool would refuse the arguments of a call, or convert them.
     * @param {string} owner
     * @param {json.Fields} call
     */
    check(owner: string, call: json.Fields): void;
    #private;
}
/**
 * The first key is the parameter's position.
 */
export type Default = [keys: (string | number)[], value: unknown];
import type { Tool } from "../../agents/tool.js";
import * as json from "../../base/json.js";
import { Stuck } from "../../base/errors.js";
