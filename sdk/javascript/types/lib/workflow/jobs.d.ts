export class Jobs {
    /**
     * @param {Host} host
     * @param {Partial<Limits>} [limits]
     */
    constructor(host: Host, limits?: Partial<Limits>);
    /** @type {Map<string, RunJobs>} */
    runs: Map<string, RunJobs>;
    revisions: import("./revisions.js").Revisions | undefined;
    get isIdle(): boolean;
    /**
     * Brings a run's jobs in line with its open operations at the end of a step. The host must then call replied.
     * @param {Step} step
     * @returns {{ starts: Record<string, number>, pause?: string, defer?: boolean, jobs?: Map<string, Job> }}
     */
    conclude(step: Step): {
        starts: Record<string, number>;
        pause?: string;
        defer?: boolean;
        jobs?: Map<string, Job>;
    };
    /** Follows the writing of a reply. The node would ignore a wake that came before it. */
    replied(): void;
    /**
     * Interrupts and forgets a run's functions if they belong to a branch.
     * @param {string} key
     * @param {string} [branch]
     */
    interrupt(key: string, branch?: string): void;
    #private;
}
export type Host = {
    /**
     * It gets the entry of a function that has just ended.
     */
    wake: (run: string, entry?: Fields) => void;
    /**
     * Given if the node accepts them.
     */
    revisions?: import("./revisions.js").Revisions | undefined;
    /**
     * Runs have begun or ceased to wait for a place.
     */
    full?: ((full: boolean) => void) | undefined;
    /**
     * Names a request's run.
     */
    keyOf: (request: Fields) => string;
    /**
     * Is called for each function.
     */
    output?: ((run: string, agent: string) => import("../base/scope.js").Output) | undefined;
};
/**
 * The jobs of one run, by operation ID. Those that have ended are in the order of their ends.
 */
export type RunJobs = {
    key: string;
    branch?: string;
    jobs: Map<string, Job>;
};
export type Limits = typeof LIMITS;
import type { Step } from "./step.js";
import { Job } from "./job.js";
import type { Fields } from "../base/json.js";
declare namespace LIMITS {
    let inFlight: number;
    let attemptMs: number;
    let graceMs: number;
    let reservationMs: number;
    let outcomeMs: number;
    let backsOff: boolean;
}
export {};
