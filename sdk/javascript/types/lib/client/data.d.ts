/**
 * Returns the JSON text. If a part would change, it warns, or throws for a strict client.
 * @param {unknown} data
 * @param {boolean} strict
 */
export function prepare(data: unknown, strict: boolean): string;
