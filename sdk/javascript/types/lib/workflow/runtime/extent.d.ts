/** @import { Flow, Lineage, Trace } from "./causes.js" */
export class Extent {
    /**
     * @param {Flow} flow
     * @param {Trace[]} branches
     */
    constructor(flow: Flow, branches: Trace[]);
    /** @param {Trace} operation */
    has(operation: Trace): boolean;
    /**
     * Returns the branches that have started an operation, or wait for it.
     * @param {Trace} operation
     * @returns {Trace[]}
     */
    branchesOf(operation: Trace): Trace[];
    #private;
}
import type { Trace } from "./causes.js";
import type { Flow } from "./causes.js";
