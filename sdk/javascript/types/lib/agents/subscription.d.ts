/**
 * @param {{ maxAge?: unknown, latest?: unknown, retained?: unknown }} trigger
 * @returns {Options}
 */
export function readOptions({ maxAge, latest, retained }: {
    maxAge?: unknown;
    latest?: unknown;
    retained?: unknown;
}): Options;
/** @param {import("../host/app.js").WorkflowOptions} options */
export function readTriggers({ schedule, topic, listen, overlap, maxAge }: import("../host/app.js").WorkflowOptions): {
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
