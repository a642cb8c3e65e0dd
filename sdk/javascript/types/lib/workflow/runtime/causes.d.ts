/**
 * Traces promises until the returned function is called.
 * @param {() => Flow | undefined} currentFlow
 */
export function tracePromises(currentFlow: () => Flow | undefined): () => undefined;
/** @import { Candidate, Take } from "./races.js" */
/**
 * What has led to the running code.
 * @typedef {object} Cause
 * @property {Take} [take] The latest input.
 * @property {boolean} [cancelled]
 * @property {number} [interrupted] The time of the latest Interruption that it has seen.
 */
/**
 * When a promise was created, and in the callback of which other. A chain of traces would keep much more memory alive.
 * @typedef {{ created: number, creator?: Lineage }} Lineage
 */
/** What is known about one promise. */
export class Trace {
    /**
     * @param {Flow} flow
     * @param {Trace} [parent]
     */
    constructor(flow: Flow, parent?: Trace);
    /** @type {Take | undefined} The input that has settled it, unless its creator already had that input. */
    take: Take | undefined;
    /** It passes Cancelled on. */
    cancelled: boolean;
    /** The time of the Interruption that it passes on. */
    interrupted: number;
    /** It is the result of Promise.allSettled, whose reader is thrown nothing. */
    hidesErrors: boolean;
    /** @type {Promise<unknown> | undefined} Kept only if it has settled after a Cancelled. */
    promise: Promise<unknown> | undefined;
    /** @type {Trace[]} One for each then and await. */
    readers: Trace[];
    /** Its callback has run. */
    ran: boolean;
    settled: boolean;
    isDeadEnd: boolean;
    /** @type {Trace | undefined} Another promise, which its callback has settled. */
    settles: Trace | undefined;
    /** @type {Error | undefined} Has the stack of its then. */
    site: Error | undefined;
    isOperation: boolean;
    /** @type {import("./extent.js").Extent | undefined} Set for a gather, or for a ctx.run with retries. */
    extent: import("./extent.js").Extent | undefined;
    /** When the first promise that it is made of was created. */
    since: number;
    /** For an async function, when it has returned to its caller. That is known if it first awaits an operation. */
    suspended: number;
    /** @type {Lineage} */
    lineage: Lineage;
    flow: Flow;
    parent: Trace | undefined;
    origin: Cause;
    batch: Candidate[];
    created: number;
    /** Whether it comes from a then in the executor of a new Promise. Reading the stack is slow. */
    get inExecutor(): boolean;
    /**
     * Whether its callback has ended by throwing Cancelled, as a finally block does. Only inspect can tell that at once.
     * @returns {boolean}
     */
    get rethrew(): boolean;
    /** @param {number} time */
    isReadAfter(time: number): boolean;
    /** @param {Take | undefined} take */
    carry(take: Take | undefined): void;
}
/** The promises of one execution of a workflow. */
export class Flow {
    /** @type {Cause} */
    cause: Cause;
    /** Counts the promises. */
    clock: number;
    /** @type {Candidate[]} The receives and calls that the current microtask has started. */
    batch: Candidate[];
    /** Only the SDK runs until the next traced callback, so new promises need no trace. */
    untraced: boolean;
    /** Whether traces get their sites. Without an input, nothing needs them. */
    keepsSites: boolean;
    /** @type {Trace[]} The callbacks that have started nothing, and whose results nothing reads. */
    deadEnds: Trace[];
    /** No step is running the code. */
    suspended: boolean;
    /** Something besides the journal may have affected the code, so it must not continue in another step. */
    needsReplay: boolean;
    /** @type {Trace | undefined} The promise whose callback is running. */
    running: Trace | undefined;
    /** @param {Promise<unknown>} promise One from outside the workflow counts as settled. */
    trace(promise: Promise<unknown>): Trace;
    /** Returns the trace that a new promise would get. */
    now(): Trace;
    /**
     * Calls a function as a part of the branch in which a trace was created.
     * @template T
     * @param {Trace} trace
     * @param {() => T} fn
     */
    within<T>(trace: Trace, fn: () => T): T;
    /** Notes that the running code is thrown Cancelled without an await. */
    markCancelled(): void;
    /** @param {number} time That of an Interruption which the running code is thrown without an await. */
    markInterrupted(time: number): void;
}
/**
 * What has led to the running code.
 */
export type Cause = {
    /**
     * The latest input.
     */
    take?: Take | undefined;
    cancelled?: boolean | undefined;
    /**
     * The time of the latest Interruption that it has seen.
     */
    interrupted?: number | undefined;
};
/**
 * When a promise was created, and in the callback of which other. A chain of traces would keep much more memory alive.
 */
export type Lineage = {
    created: number;
    creator?: Lineage;
};
import type { Take } from "./races.js";
import type { Candidate } from "./races.js";
