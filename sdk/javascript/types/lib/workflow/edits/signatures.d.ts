export class Signatures {
    /**
     * @param {import("../journal.js").Journal} journal
     * @param {import("../scheduler.js").Scheduler} scheduler
     * @param {import("../../agents/tool.js").Tools} tools
     * @param {boolean} checking The request only asks whether the code can continue the run.
     */
    constructor(journal: import("../journal.js").Journal, scheduler: import("../scheduler.js").Scheduler, tools: import("../../agents/tool.js").Tools, checking: boolean);
    /** @param {number} first The index of the first entry whose notes are new. */
    load(first: number): void;
    /** Frees what only a replay with changed code needs. */
    release(): void;
    /**
     * Notes a call or an undo that the code has requested.
     * @param {Tool | undefined} tool
     * @param {unknown} args
     * @param {string} checksum
     */
    note(tool: Tool | undefined, args: unknown, checksum: string): void;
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
     * Throws if a tool would refuse the arguments of a call.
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
import { Stuck } from "../../base/errors.js";
import * as json from "../../base/json.js";
