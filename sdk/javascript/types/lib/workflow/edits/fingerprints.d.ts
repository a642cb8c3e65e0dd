export class Fingerprints {
    /**
     * @param {import("../journal.js").Journal} journal
     * @param {import("../scheduler.js").Scheduler} scheduler
     */
    constructor(journal: import("../journal.js").Journal, scheduler: import("../scheduler.js").Scheduler);
    /** @param {number} first The index of the first entry whose notes are new. */
    load(first: number): void;
    /**
     * Records the function of the next operation, and returns the name that the operation has in the journal.
     * @param {Function} fn
     * @param {string} name
     */
    identify(fn: Function, name: string): string;
    /**
     * Follows a replay. It throws if a function has moved to a line of the workflow that the run has not reached.
     * @param {Function} workflow
     */
    check(workflow: Function): void;
    /**
     * Returns the function that decides instanceof for one failure. A replay gives a renamed class the recorded verdict.
     * @returns {(name: string, listed: boolean) => boolean}
     */
    classTest(): (name: string, listed: boolean) => boolean;
    #private;
}
/**
 * NAME:SHAPE:CODE. CODE is a hash of a function's tokens, which reformatting keeps. SHAPE is a hash of its strings and
 * property names, which a minifier usually keeps too.
 */
export type Mark = string;
