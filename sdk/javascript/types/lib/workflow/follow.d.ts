/** @import { Fields } from "../base/json.js" */
/** @import { Execution } from "./execution.js" */
export const HOLD_ANSWER: "reply.hold";
export class Follows {
    /** @param {Execution} execution */
    constructor(execution: Execution);
    /** @param {string} run */
    noteHold(run: string): void;
    /** @param {string} run */
    noteRelease(run: string): void;
    /**
     * Opens a wait. The waits for the same hold share one question.
     * @param {Fields} question
     * @param {time.Duration | Date} [timeout]
     */
    start(question: Fields, timeout?: time.Duration | Date): import("./scheduler.js").Operation;
    /**
     * Returns the entry for the newest wait that an answer ends.
     * @param {Fields | null} answer
     */
    read(answer: Fields | null): {
        kind: string;
        op: string;
        status: string;
        data: unknown;
    } | {
        failure?: Fields | undefined;
        kind: string;
        op: string;
        status: string;
        error: string;
        data?: undefined;
    } | undefined;
    /**
     * Returns the IDs of the waits that an entry ends: the one that it names, and the older ones of that name.
     * @param {Fields} entry
     */
    endedBy({ op }: Fields): string[];
    #private;
}
import type { Fields } from "../base/json.js";
import * as time from "../base/time.js";
import type { Execution } from "./execution.js";
