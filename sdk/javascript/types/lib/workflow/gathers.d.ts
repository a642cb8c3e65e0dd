/**
 * Returns the error of the first branch that has failed.
 * @param {Pick<Gather, "branches">} [gather]
 */
export function failureOf(gather?: Pick<Gather, "branches">): import("../base/errors.js").Failure | Uncertain | undefined;
/** @import { Operation } from "./scheduler.js" */
/**
 * @typedef {object} Gather
 * @property {Operation} operation
 * @property {Operation[]} branches
 * @property {import("../base/json.js").Fields} entry The one that has started it.
 * @property {boolean} failFast
 */
export const DOOMED: "doomed";
export const INTERRUPTED: "a parallel branch has failed";
export class Gathers {
    /** @param {import("./execution.js").Execution} execution */
    constructor(execution: import("./execution.js").Execution);
    strict: boolean;
    /** @type {Error | undefined} It has cut a branch short, so the workflow cannot succeed. */
    interruptedBy: Error | undefined;
    /** @type {Gather[]} */
    all: Gather[];
    execution: import("./execution.js").Execution;
    /**
     * @param {PromiseLike<unknown>[]} promises
     * @param {boolean} failFast
     */
    add(promises: PromiseLike<unknown>[], failFast: boolean): Operation;
    /**
     * @param {Operation[]} branches They have ended.
     * @param {boolean} failFast
     * @returns {unknown}
     */
    results(branches: Operation[], failFast: boolean): unknown;
    /** Returns each gather that still waits although a branch has failed. */
    failing(): Gather[];
    /** Whether advance may have work. */
    get isDue(): boolean;
    /** Is called when all code waits. */
    advance(): Promise<void>;
    /** Ends each step. It names all calls of the failing gathers, because only the node knows which need approval. */
    withdrawUnapproved(): void;
    /** @returns {Error | undefined} The failure that the workflow is waiting to throw. */
    get doom(): Error | undefined;
    /** @type {((step: import("./step.js").Step) => Promise<void>) | undefined} */
    afterInput: ((step: import("./step.js").Step) => Promise<void>) | undefined;
    afterUndo(): void;
    markDoomed(): void;
    #private;
}
export type Gather = {
    operation: Operation;
    branches: Operation[];
    /**
     * The one that has started it.
     */
    entry: import("../base/json.js").Fields;
    failFast: boolean;
};
import { Uncertain } from "../base/errors.js";
import type { Operation } from "./scheduler.js";
