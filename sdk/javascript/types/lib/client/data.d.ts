/**
 * Returns the JSON text. It throws if a part would change.
 * @param {unknown} data
 */
export function prepare(data: unknown): string;
