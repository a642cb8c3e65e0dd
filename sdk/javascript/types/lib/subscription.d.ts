/**
 * @param {{ maxAge?: unknown, latest?: unknown, retained?: unknown }} trigger
 * @returns {Options}
 */
export function readOptions({ maxAge, latest, retained }: {
    maxAge?: unknown;
    latest?: unknown;
    retained?: unknown;
}): Options;
/**
 * The fields have the names of the declaration, which omits those that are undefined.
 * @typedef {{ max_age_ms?: number, latest?: true, retained?: boolean }} Options
 */
/** @typedef {{ filter: string, agent: string, run: string } & Options} Subscription */
export const OPTIONS: string[];
/**
 * The fields have the names of the declaration, which omits those that are undefined.
 */
export type Options = {
    max_age_ms?: number;
    latest?: true;
    retained?: boolean;
};
export type Subscription = {
    filter: string;
    agent: string;
    run: string;
} & Options;
