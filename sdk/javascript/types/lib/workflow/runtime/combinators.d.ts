/** @import { Trace } from "./causes.js" */
/** A promise that was given to a combinator. */
export class Member {
    /**
     * @param {Trace} trace
     * @param {Operation} [operation]
     */
    constructor(trace: Trace, operation?: Operation);
    /** @type {{ value?: unknown, error?: unknown } | undefined} */
    outcome: {
        value?: unknown;
        error?: unknown;
    } | undefined;
    won: boolean;
    /** The flow's clock when it last lost. */
    lost: number;
    /** It has lost to a sleep. */
    timedOut: boolean;
    /** @type {Member | undefined} The result of Promise.all with which it has lost. */
    whole: Member | undefined;
    trace: Trace;
    operation: Operation | undefined;
    /** @returns {boolean} It has lost, and nothing has waited for it since. */
    get ignored(): boolean;
    get failed(): boolean;
    /** It consists of other operations. */
    get isBranch(): boolean;
    /** The step of the input that it passes on. */
    get step(): any;
}
export class Combinators {
    /**
     * @param {object} execution
     * @param {import("../scheduler.js").Scheduler} execution.scheduler
     * @param {import("../journal.js").Journal} execution.journal
     * @param {import("./races.js").Races} execution.races
     * @param {ReadonlyMap<string, { kind: string, cancelling?: unknown }>} execution.open
     * @param {import("../takes.js").Takes} execution.takes
     */
    constructor({ scheduler, journal, races, open, takes }: {
        scheduler: import("../scheduler.js").Scheduler;
        journal: import("../journal.js").Journal;
        races: import("./races.js").Races;
        open: ReadonlyMap<string, {
            kind: string;
            cancelling?: unknown;
        }>;
        takes: import("../takes.js").Takes;
    });
    /**
     * Performs Promise.all, any or race. Of several inputs that are ready, the oldest wins.
     *
     * Journals depend on the order of microtasks, so the result settles exactly when that of the built-in function would.
     * @param {import("./patches.js").Combinator} kind
     * @param {unknown[]} values
     * @param {(members: unknown[]) => Promise<unknown>} builtIn
     */
    combine(kind: import("./patches.js").Combinator, values: unknown[], builtIn: (members: unknown[]) => Promise<unknown>): Promise<unknown>;
    #private;
}
import type { Trace } from "./causes.js";
import { Operation } from "../scheduler.js";
