/** @import { Flow, Lineage, Trace } from "./causes.js" */
export class Extent {
    /**
     * @param {Flow} flow
     * @param {Trace[]} branches
     */
    constructor(flow: Flow, branches: Trace[]);
    /**
     * Reports whether a branch has started an operation, or waits for it.
     * @param {Trace} operation
     * @returns {boolean}
     */
    has(operation: Trace): boolean;
    #private;
}
import type { Trace } from "./causes.js";
import type { Flow } from "./causes.js";
