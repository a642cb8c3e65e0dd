export class Resident {
    /**
     * @param {import("./node.js").SimNode} node
     * @param {number} limit How many milliseconds it waits for a function.
     */
    constructor(node: import("./node.js").SimNode, limit: number);
    jobs: Jobs;
    /** The real milliseconds that the Sim has waited for functions. */
    waited: number;
    /** Loses all functions, as the end of a process does. */
    restart(): void;
    /**
     * Waits until a function ends or a timer's delay has passed in real time. It reports whether the Sim should continue.
     * @param {number} since The value of waited when the clock last moved, or the Sim began to settle.
     * @param {number} begin The clock when the Sim began to settle. Timers could keep starting functions forever.
     */
    wait(since: number, begin: number): Promise<boolean>;
    #private;
}
import { Jobs } from "../workflow/jobs.js";
