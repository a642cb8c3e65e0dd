/** @import { Execution, Open } from "./execution.js" */
/** The ID of the one timer for all cancelled children, because a step's commands are limited. */
export const CHILDREN: "children";
export class Children {
    /** @param {Execution} execution */
    constructor(execution: Execution);
    /** @type {[string, Open][]} The asks whose children may still be running. */
    timedOut: [string, Open][];
    /** The asks whose children have not yet confirmed their cancellation. */
    get cancelling(): string[];
    /**
     * @param {string} id
     * @param {Open} ask
     */
    noteTimeout(id: string, ask: Open): void;
    /**
     * Reports whether it has cancelled the child of an ask. The ask then stays open.
     * @param {string} id
     * @param {Open} ask
     */
    cancel(id: string, ask: Open): boolean;
    /**
     * Stops waiting for a cancelled child.
     * @param {string} id
     * @param {boolean} confirmed
     * @param {import("../base/json.js").Fields} [failure] That of the child's answer.
     */
    end(id: string, confirmed: boolean, failure?: import("../base/json.js").Fields): void;
    #private;
}
import type { Open } from "./execution.js";
import type { Execution } from "./execution.js";
