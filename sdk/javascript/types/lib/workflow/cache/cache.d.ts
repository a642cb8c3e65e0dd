/** What a process knows of a run. */
export class Slot {
    /** @type {Step | undefined} The latest step. */
    step: Step | undefined;
    size: number;
    usedAt: number;
    /**
     * Returns the kept workflow, prepared for a request, unless the step must replay the whole journal.
     * @param {json.Fields} request
     */
    resume(request: json.Fields): Step | undefined;
    /** @param {Step} step One that will replay the whole journal. */
    begin(step: Step): void;
    /**
     * Reports whether a resumed step must be repeated with a replay of this many entries, because of a long wait.
     * @param {number} entries
     */
    needsCheck(entries: number): boolean;
    #private;
}
export class Cache {
    /**
     * Returns the cache that the environment asks for, if any.
     * @param {Record<string, string | undefined>} environment
     */
    static from(environment: Record<string, string | undefined>): Cache | undefined;
    /** Returns a cache that lets every other workflow replay in each step. */
    static forConcurrent({ ownsProcess }?: {
        ownsProcess?: boolean | undefined;
    }): Cache;
    /**
     * @param {number} limit In bytes.
     * @param {() => number} [now] In milliseconds.
     */
    constructor(limit: number, now?: () => number);
    /** The estimated bytes of the kept workflows. */
    size: number;
    /** Drops all kept workflows. None of their code runs. */
    clear(): void;
    /**
     * Parses a line from the node, except for the entries that a kept workflow already has. It drops the exclusive
     * workflow, unless the line continues it.
     * @param {Buffer} line
     * @returns {json.Fields}
     */
    parse(line: Buffer): json.Fields;
    /**
     * Removes the slot of a request's run, so that a failed step keeps nothing. It returns an empty one for a miss.
     * @param {json.Fields} request
     * @param {{ concurrent: boolean }} workflow
     */
    take(request: json.Fields, { concurrent }: {
        concurrent: boolean;
    }): Slot | undefined;
    /**
     * Keeps the workflow of a successful step if that is safe and worthwhile. It returns the reply if it has printed it.
     * @param {json.Fields} request
     * @param {Slot} slot
     * @param {json.Fields} reply
     * @returns {Buffer[] | undefined}
     */
    keep(request: json.Fields, slot: Slot, reply: json.Fields): Buffer[] | undefined;
    /**
     * Charges the kept workflows for the memory that their estimates miss, such as large local variables. V8 cannot
     * measure one function's variables, so any growth of the process counts until at most one workflow is left.
     * @param {number} used The bytes in use after a full garbage collection.
     */
    calibrate(used: number): void;
    #private;
}
import type { Step } from "../step.js";
import * as json from "../../base/json.js";
