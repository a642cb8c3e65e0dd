export class Calls {
    /** @param {import("./node.js").SimNode} node */
    constructor(node: import("./node.js").SimNode);
    /**
     * Commits what a reply says about calls.
     * @param {Run} run
     * @param {json.Fields} reply
     */
    apply(run: Run, { cancel_calls, cancel_unapproved, cancel_unstarted, withdraw, calls }: json.Fields): void;
    /** @param {SimCall[]} calls */
    cancel(calls: SimCall[]): void;
    /** @param {string} status */
    withStatus(status: string): SimCall[];
    /**
     * @param {string} tool
     * @param {string} status
     */
    oldest(tool: string, status: string): SimCall;
    /** @param {SimCall} call */
    release(call: SimCall): void;
    /** Ends the uncertain calls of the agents that have become unattended. */
    reportUncertain(): void;
    /**
     * Performs the oldest call of a run that may start, and reports whether there was one.
     * @param {Run} run
     */
    performNext(run: Run): Promise<boolean>;
    /**
     * @param {SimCall} call
     * @param {string} status
     * @param {{ result?: unknown, error?: string, failure?: json.Fields }} outcome
     */
    finish(call: SimCall, status: string, { result, error, failure }: {
        result?: unknown;
        error?: string;
        failure?: json.Fields;
    }): void;
    #private;
}
import type { Run } from "./run.js";
import * as json from "../base/json.js";
import type { SimCall } from "./run.js";
