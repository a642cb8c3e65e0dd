export const ENDED: "the workflow has ended";
export class Branches {
    /** @param {import("./execution.js").Execution} execution */
    constructor(execution: import("./execution.js").Execution);
    /** @type {{ label: string, operation: Operation }[]} Each sleep and receive, which is useless without await. */
    waits: {
        label: string;
        operation: Operation;
    }[];
    /** The workflow's function has ended. */
    hasEnded: boolean;
    /**
     * Halts a retry loop that has taken its own mistake, such as a missing await, for a failed call.
     * @param {string} tool
     * @param {string} checksum
     * @param {Operation} call
     */
    refuseBlindRetry(tool: string, checksum: string, call: Operation): void;
    /**
     * @param {string} name
     * @param {Operation} operation
     */
    track(name: string, operation: Operation): Operation;
    /** Returns the errors of the operations that nothing has awaited yet. */
    unawaitedErrors(): unknown[];
    /** Waits for all calls and branches, and reports the failures that the workflow has never awaited. */
    drain(): Promise<void>;
    /**
     * Returns the outcome of an agent that the end has stopped. It is held back until new calls are refused, or a catch block
     * would take it for a failure, and act. Only a gather that the end already waits for cannot be kept waiting.
     */
    stopAgent(): Operation;
    /** Ends the branches that still wait after the function has returned or restarted. */
    cutOff(): void;
    /** Reports forgotten awaits. Before the end, they cannot be told from an operation that is awaited later. */
    warnForgotten(): void;
    /**
     * @param {string} operation
     * @param {Error} failure
     */
    warnUnawaited(operation: string, failure: Error): void;
    #private;
}
import { Operation } from "./scheduler.js";
