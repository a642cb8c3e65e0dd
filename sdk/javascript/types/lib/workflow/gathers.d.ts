/**
 * Returns the error of the first branch that has failed.
 * @param {Gather} [gather]
 */
export function failureOf(gather?: Gather): import("../base/errors.js").Failure | Uncertain | undefined;
/** @typedef {{ operation: Operation, branches: Operation[], entry: import("../base/json.js").Fields }} Gather */
export const DOOMED: "doomed";
/** The value of Execution.stopped during an interruption. */
export const INTERRUPTED: "a parallel branch has failed";
export class Gathers {
    /** @param {import("./execution.js").Execution} execution */
    constructor(execution: import("./execution.js").Execution);
    /** @type {Error | undefined} It has cut a branch short, so the workflow cannot succeed. */
    interruptedBy: Error | undefined;
    /** The failure that the workflow is waiting to throw. */
    get doom(): import("../base/errors.js").Failure | Uncertain | undefined;
    /** @param {PromiseLike<unknown>[]} promises */
    add(promises: PromiseLike<unknown>[]): Operation;
    /** Returns each gather that still waits although a branch has failed. */
    failing(): Gather[];
    markDoomed(): void;
    /** Returns the reply's field withdraw for the step that dooms the workflow. Only unapproved covers its own calls. */
    withdrawal(): "unstarted" | "unapproved";
    /** Stops the branches of a doomed workflow, unless their later lines may be its only way to clean up. */
    interrupt(): void;
    /** Begins or ends an interruption. It is called when all code waits. */
    advance(): Promise<void>;
    #private;
}
export type Gather = {
    operation: Operation;
    branches: Operation[];
    entry: import("../base/json.js").Fields;
};
import { Uncertain } from "../base/errors.js";
import { Operation } from "./scheduler.js";
