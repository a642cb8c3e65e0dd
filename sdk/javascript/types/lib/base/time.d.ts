/** @param {unknown} duration */
export function milliseconds(duration: unknown): number;
/** @param {Duration} duration */
export function expiry(duration: Duration): string;
/**
 * Returns the field that makes a command a timer.
 * @param {Duration | Date} when
 */
export function due(when: Duration | Date): {
    at: string;
    in?: undefined;
} | {
    in: string;
    at?: undefined;
};
/** @param {Date} moment */
export function timestamp(moment: Date): string;
/**
 * Text such as "30s", "1h30m" or "7d".
 */
export type Duration = string;
