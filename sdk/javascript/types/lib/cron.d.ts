/**
 * Returns the first tick after a time, both in milliseconds. Without CRON_TZ, the zone is UTC.
 * @param {string} spec
 * @param {number} after
 */
export function nextTick(spec: string, after: number): number;
