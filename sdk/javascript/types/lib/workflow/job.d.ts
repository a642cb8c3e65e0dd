/**
 * Calls a function once, and returns the entry for its result or its Failure.
 * @param {Task} task
 * @param {Scope} scope
 */
export function execute({ id, agent, label, fn, args }: Task, scope: Scope): Promise<{
    kind: string;
    op: string;
    status: string;
    data: unknown;
} | {
    failure?: json.Fields | undefined;
    kind: string;
    op: string;
    status: string;
    error: string;
    data?: undefined;
}>;
/**
 * Logs the exception of a function that has the option retry, and returns the entry for the Failure that it becomes.
 * @param {Task} task
 * @param {unknown} cause
 */
export function failureOf(task: Task, cause: unknown): {
    exception: string;
    kind: string;
    op: string;
    status: string;
    data: unknown;
} | {
    exception: string;
    failure?: json.Fields | undefined;
    kind: string;
    op: string;
    status: string;
    error: string;
    data?: undefined;
};
/**
 * Sets a timer that does not keep the process alive, and returns a function that cancels it.
 * @param {number} ms
 * @param {() => void} action
 */
export function later(ms: number, action: () => void): () => void;
export class Job {
    /**
     * @param {string} request The ID of the request that starts it.
     * @param {import("./jobs.js").Limits} limits
     */
    constructor(request: string, limits: import("./jobs.js").Limits);
    /** @type {Outcome | undefined} */
    outcome: Outcome | undefined;
    /** The size of its result. */
    size: number;
    /** No reply has deferred the run since the job was started. */
    fresh: boolean;
    began: number;
    interrupted: boolean;
    cancelExpiry: () => void;
    request: string;
    interrupt(): void;
    /**
     * Calls the function until it has an outcome. An interrupted job has none.
     * @param {Task} task
     * @param {number} starts How often the function has been started before.
     * @returns {Promise<Outcome | undefined>}
     */
    run(task: Task, starts: number): Promise<Outcome | undefined>;
    #private;
}
/**
 * An open ctx.run, with the scope of its function.
 */
export type Task = Pick<import("./execution.js").Open, "label" | "fn" | "args" | "retried" | "limit"> & {
    id: string;
    agent: string;
    scope: Scope;
};
/**
 * A result to record, or an error that fails a step.
 */
export type Outcome = {
    entry?: json.Fields;
    error?: unknown;
};
import type { Scope } from "../base/scope.js";
import * as json from "../base/json.js";
