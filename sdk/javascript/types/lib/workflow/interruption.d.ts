export class Interruptions {
    /** @param {Execution} execution */
    constructor(execution: Execution);
    /** Why the run has paused. */
    question: string;
    begin(): void;
    /** Whether advance may have work. */
    get isDue(): boolean;
    /**
     * Is called when all code waits, and reports whether it has let the code continue.
     * @param {Gather[]} gathers
     */
    advance(gathers: Gather[]): Promise<boolean>;
    /**
     * Returns the error for a new operation or message of the running code, if that has a cancellation pending.
     * @param {Operation} [operation]
     */
    refusal(operation?: Operation): Interruption | undefined;
    /**
     * Reports whether a branch of a gather has got its Cancelled.
     * @param {Trace} [branch]
     */
    hasEnded(branch?: Trace): boolean;
    /** The cancellation of a branch that has left some of its work undone. */
    get cutShort(): Cancellation | undefined;
    /** Precedes a result or a restart after cutShort, which only a person can accept. It returns the error if none does. */
    confirm(): Promise<Error | Cancelled | undefined>;
    #private;
}
/**
 * An unfinished branch, also of a gather that is itself a branch.
 */
export type Member = {
    promise: PromiseLike<unknown>;
    trace: Trace;
    of: Gather;
};
export type Cancellation = {
    /**
     * The one that has failed.
     */
    gather: Gather;
    /**
     * The one whose branch is cancelled.
     */
    of: Gather;
    error: Interruption;
    /**
     * The branch is more than a wait or a ctx.run.
     */
    hasWork: boolean;
};
import type { Gather } from "./gathers.js";
import { Operation } from "./scheduler.js";
import { Interruption } from "./scheduler.js";
import type { Trace } from "./runtime/causes.js";
import { Cancelled } from "../base/errors.js";
import type { Execution } from "./execution.js";
