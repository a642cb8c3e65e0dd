/**
 * @param {{ maxAge?: unknown, latest?: unknown, retained?: unknown }} trigger
 * @returns {Options}
 */
export function readOptions({ maxAge, latest, retained }: {
    maxAge?: unknown;
    latest?: unknown;
    retained?: unknown;
}): Options;
/** @param {WorkflowOptions} options */
export function readTriggers({ schedule, topic, listen, overlap, maxAge }: WorkflowOptions): {
    schedules: string[];
    topics: string[];
    listen: string[];
    mode: string;
    options: Options;
};
/**
 * The fields have the names of the declaration, which omits those that are undefined.
 * @typedef {{ max_age_ms?: number, latest?: true, retained?: boolean }} Options
 */
/**
 * That of a workflow has no run, but the mode start, overlap or listen.
 * @typedef {{ filter: string, agent: string, run?: string, mode?: string } & Options} Subscription
 */
/** @typedef {{ rule: string, run?: string, mode?: string }} Rule A schedule or a connect trigger. */
/**
 * @typedef {object} WorkflowOptions
 * @property {boolean} [unattended] No failure waits for a person. A call whose outcome is unknown throws Uncertain.
 *   After a bug or a mismatch, the run performs its undo list and fails.
 * @property {boolean} [concurrent] The runs may share a process as the tasks of any async program do, so the function
 *   keeps a run's data in local variables. Many such runs stay in memory between their steps, which saves replays.
 *   The functions of ctx.run overlap, and a timeout or a cancellation aborts their ctx.signal.
 * @property {string | readonly string[]} [schedule] Each tick starts a new run, whose data is the tick.
 * @property {string | readonly string[]} [topic] Each message on these MQTT filters starts a new run with its payload.
 * @property {boolean} [overlap] Starts a run even while the previous one of that schedule or topic is unfinished.
 *   Otherwise that start is skipped. A topic requires true or false.
 * @property {import("../base/time.js").Duration} [maxAge] A message that has waited for longer starts no run.
 * @property {string | readonly string[]} [listen] The MQTT filters within which ctx.message can wait.
 * @property {unknown} [example] The data of a start, for the command that postrider dev suggests.
 */
export const OPTIONS: string[];
/**
 * The fields have the names of the declaration, which omits those that are undefined.
 */
export type Options = {
    max_age_ms?: number;
    latest?: true;
    retained?: boolean;
};
/**
 * That of a workflow has no run, but the mode start, overlap or listen.
 */
export type Subscription = {
    filter: string;
    agent: string;
    run?: string;
    mode?: string;
} & Options;
/**
 * A schedule or a connect trigger.
 */
export type Rule = {
    rule: string;
    run?: string;
    mode?: string;
};
export type WorkflowOptions = {
    /**
     * No failure waits for a person. A call whose outcome is unknown throws Uncertain.
     * After a bug or a mismatch, the run performs its undo list and fails.
     */
    unattended?: boolean | undefined;
    /**
     * The runs may share a process as the tasks of any async program do, so the function
     * keeps a run's data in local variables. Many such runs stay in memory between their steps, which saves replays.
     * The functions of ctx.run overlap, and a timeout or a cancellation aborts their ctx.signal.
     */
    concurrent?: boolean | undefined;
    /**
     * Each tick starts a new run, whose data is the tick.
     */
    schedule?: string | readonly string[] | undefined;
    /**
     * Each message on these MQTT filters starts a new run with its payload.
     */
    topic?: string | readonly string[] | undefined;
    /**
     * Starts a run even while the previous one of that schedule or topic is unfinished.
     * Otherwise that start is skipped. A topic requires true or false.
     */
    overlap?: boolean | undefined;
    /**
     * A message that has waited for longer starts no run.
     */
    maxAge?: string | undefined;
    /**
     * The MQTT filters within which ctx.message can wait.
     */
    listen?: string | readonly string[] | undefined;
    /**
     * The data of a start, for the command that postrider dev suggests.
     */
    example?: unknown;
};
