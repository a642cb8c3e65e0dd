/** @import { Trace } from "./runtime/causes.js" */
export const FOREIGN_AWAIT: "a workflow may await only ctx operations; use ctx.sleep, ctx.gather, and ctx.run for other async code";
/** Ends a branch whose call was withdrawn. The workflow has not stopped, so it may recover. */
export class Withdrawn extends Cancelled {
}
/** Ends a branch of a gather in which another has failed. */
export class Interruption extends Withdrawn {
    /** @param {number} time The flow's clock. */
    constructor(time: number);
    /** The branch's code has got it. */
    isSeen: boolean;
    time: number;
}
/** The promise of an operation. Unlike a plain one, it knows whether the workflow waits for it. */
export class Operation {
    /** @param {Scheduler} scheduler */
    constructor(scheduler: Scheduler);
    done: boolean;
    /** @type {unknown} */
    value: unknown;
    /** @type {unknown} */
    error: unknown;
    trace: Trace;
    observed: boolean;
    waiters: number;
    isRetriedCall: boolean;
    /** @type {(() => void) | undefined} Called when it has lost a race, and nothing else waits for it. */
    onAbandon: (() => void) | undefined;
    /** @type {(() => void) | undefined} Called once, when the workflow next waits for it. */
    onWait: (() => void) | undefined;
    /** @type {{ site: Error, trace: Trace } | undefined} A then that was added as soon as it existed. */
    callback: {
        site: Error;
        trace: Trace;
    } | undefined;
    /** @type {{ stack?: string }} Has the stack of its creator. */
    origin: {
        stack?: string;
    };
    /** @type {Promise<any>} */
    promise: Promise<any>;
    /** The line that has created it. */
    get line(): string;
    /** @param {unknown} value */
    resolve(value: unknown): void;
    /** @param {unknown} error */
    reject(error: unknown): void;
    /** Returns the promise for code that waits. After a halt it never settles: a rejection would let a retry loop spin. */
    wait(): Promise<any>;
    /** Waits for its end, without counting as a reader of the result. */
    settled(): Promise<any>;
    then<TResult1 = any, TResult2 = never>(onfulfilled?: ((value: any) => TResult1 | PromiseLike<TResult1>) | null | undefined, onrejected?: ((reason: any) => TResult2 | PromiseLike<TResult2>) | null | undefined): Promise<TResult1 | TResult2>;
    catch<TResult = never>(onrejected?: ((reason: any) => TResult | PromiseLike<TResult>) | null | undefined): Promise<any>;
    finally(onfinally?: (() => void) | null | undefined): Promise<any>;
    toString(): void;
    toJSON(): void;
    get [Symbol.toStringTag](): string;
    [Symbol.toPrimitive](): void;
    #private;
}
/** It is also the Observer of the workflow's scope. */
export class Scheduler {
    /** @param {Error} declaration */
    constructor(declaration: Error);
    flow: Flow;
    /** @type {object | undefined} The ctx, for adapters, which do not get it from their framework. */
    context: object | undefined;
    /** Tells adapters the ID that the next operation gets. */
    nextId: () => string;
    /** @type {string | undefined} Set by an adapter once the code reads web streams, for the error of a foreign promise. */
    streamAdvice: string | undefined;
    ticked: boolean;
    /** @type {import("./runtime/patches.js").Observer["combine"]} */
    combine: import("./runtime/patches.js").Observer["combine"];
    /** @type {import("./runtime/patches.js").Observer["sideEffect"]} */
    sideEffect: import("./runtime/patches.js").Observer["sideEffect"];
    slipped: number;
    /** How many the workflow has made. */
    operations: number;
    /** How many of them have ended with an error. */
    rejections: number;
    muted: boolean;
    live: boolean;
    /** Whether it gets the stack of each promise, which is slow. */
    tracing: boolean;
    /** Once it has halted, the code has no effects, and its operations never finish. */
    halted: boolean;
    /** The step is over, so any code that still runs was left behind. */
    ended: boolean;
    /** @type {Set<unknown>} The failures of operations and of gathered branches. */
    failures: Set<unknown>;
    /** @type {Error[]} The failures of branches that nothing has awaited so far. */
    unawaited: Error[];
    /** @type {Pick<Operation, "waiters" | "error">[]} The operations that have thrown Cancelled in the current entry. */
    cancelled: Pick<Operation, "waiters" | "error">[];
    /** @type {unknown} The first Cancelled that the code was thrown in an earlier entry. */
    earlierCancellation: unknown;
    /** @type {Error | undefined} The failure with which failFast has stopped the workflow. */
    fatal: Error | undefined;
    /** @type {Restart | undefined} A restart on its way to the top of the workflow. */
    restarting: Restart | undefined;
    /** @type {Error} Has the stack of the latest operation, or of the declaration. */
    latest: Error;
    /** Lets the code continue in another step. */
    nextStep(): void;
    /** Runs until all code waits. It throws the error that has halted the workflow, if any. */
    run(): Promise<void>;
    /** Resolves when all other code waits, within the same entry. Of several callers, the lowest rank continues first. */
    idle(rank?: number): Promise<any>;
    /**
     * Notes that the running code is about to be thrown a Cancelled without an await, and returns it.
     * @param {Cancelled} error
     */
    show(error: Cancelled): Cancelled;
    /** Throws an error that has come up since the last run. Later ones are only logged. */
    report(): void;
    /** @param {unknown} error */
    halt(error: unknown): void;
    /** Throws if the step has halted at a limit. Nothing else would end a loop that never waits. */
    throwIfExceeded(): void;
    haltCaughtRestart(): void;
    /**
     * Halts if the body throws. A catch block in the workflow must not mistake a misuse of ctx for a failed operation.
     * @template T
     * @param {() => T} body
     */
    guard<T>(body: () => T): T | undefined;
    /**
     * Returns an operation for the result of a branch. Other branches must not act while this one has a bug.
     * @param {PromiseLike<unknown>} branch
     * @param {boolean} [gathered] A restart in the branch is held until the other branches have finished.
     */
    spawn(branch: PromiseLike<unknown>, gathered?: boolean): Operation;
    /** Returns the Cancelled that the code has been thrown in the current entry. */
    cancellation(): unknown;
    waitingAt(): string;
    /** Returns the line of the workflow that is running, or else of its latest operation. */
    caller(): string;
    /** @param {unknown} error */
    uncaught(error: unknown): void;
    /** @param {Error} stack */
    promised(stack: Error): void;
    /** Returns the line that has last created or awaited a promise of any kind. */
    promisedAt(): string;
    /** @param {Error} stack */
    foreign(stack: Error): void;
    #private;
}
import { Cancelled } from "../base/errors.js";
import type { Trace } from "./runtime/causes.js";
import { Flow } from "./runtime/causes.js";
import { Restart } from "../base/errors.js";
