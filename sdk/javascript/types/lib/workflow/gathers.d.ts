/**
 * Returns the error of the first branch that has failed.
 * @param {Pick<Gather, "branches">} [gather]
 */
export function failureOf(gather?: Pick<Gather, "branches">): import("../base/errors.js").Failure | Uncertain | undefined;
/**
 * Reports whether an input is the command of a parent whose gather has failed.
 * @param {Fields} input
 * @param {Fields} [parent]
 */
export function isWithdrawal({ type, reply_to, data }: Fields, parent?: Fields): boolean;
/** @import { Fields } from "../base/json.js" */
/** @import { Trace } from "./runtime/causes.js" */
/**
 * @typedef {object} Gather
 * @property {Operation} operation
 * @property {PromiseLike<unknown>[]} promises As the code has passed them.
 * @property {(Trace | undefined)[]} traces Those of the promises.
 * @property {Operation[]} branches Their outcomes.
 * @property {Gather[]} inner The gathers that are branches, so that no code in between can catch their failure.
 * @property {boolean} [failFast]
 * @property {import("./cleanup.js").Block} [block] The cleanup block that has started it.
 */
export const WILL_FAIL: "doomed";
export const INTERRUPTED: "a parallel branch has failed";
/** The kind of the entry for a parent's command. */
export const WITHDRAW: "withdraw";
export class Gathers {
    /** @param {import("./execution.js").Execution} execution */
    constructor(execution: import("./execution.js").Execution);
    /** @type {Error | undefined} It has cut a branch short, so the workflow cannot succeed. */
    interruptedBy: Error | undefined;
    /** @type {Gather[]} */
    all: Gather[];
    /** The workflow is a child in a gather that has failed. */
    noApprovals: boolean;
    execution: import("./execution.js").Execution;
    interruptions: Interruptions;
    /** @param {Fields} entry */
    begin({ no_approvals, notified, js }: Fields): void;
    /**
     * @param {PromiseLike<unknown>[]} promises
     * @param {boolean} [failFast]
     */
    add(promises: PromiseLike<unknown>[], failFast?: boolean): Operation;
    /**
     * @param {Gather} gather Its branches have ended.
     * @returns {unknown}
     */
    results({ operation, promises, branches, traces, failFast, block }: Gather): unknown;
    /** Returns each gather that still waits although a branch has failed. */
    failing(): Gather[];
    /** Whether advance may have work. */
    get isDue(): boolean;
    /** Is called when all code waits. */
    advance(): Promise<void>;
    /**
     * Names all calls of the failing gathers, because only the node knows which need approval.
     * @param {import("./step.js").Step} step
     */
    afterInput({ agent }: import("./step.js").Step): void;
    markUnhandled(): void;
    /** The failure that the workflow is waiting to throw. */
    get predictedFailure(): import("../base/errors.js").Failure | Uncertain | undefined;
    /** Begins the interruption, unless the later lines of the branches may be the only way to clean up. */
    afterUndo(): void;
    #private;
}
export type Gather = {
    operation: Operation;
    /**
     * As the code has passed them.
     */
    promises: PromiseLike<unknown>[];
    /**
     * Those of the promises.
     */
    traces: (Trace | undefined)[];
    /**
     * Their outcomes.
     */
    branches: Operation[];
    /**
     * The gathers that are branches, so that no code in between can catch their failure.
     */
    inner: Gather[];
    failFast?: boolean | undefined;
    /**
     * The cleanup block that has started it.
     */
    block?: import("./cleanup.js").Block | undefined;
};
import { Uncertain } from "../base/errors.js";
import type { Fields } from "../base/json.js";
import { Interruptions } from "./interruption.js";
import { Operation } from "./scheduler.js";
import type { Trace } from "./runtime/causes.js";
