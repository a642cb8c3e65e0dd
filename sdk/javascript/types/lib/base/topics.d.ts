/** @param {string} text */
export function checkFilter(text: string): void;
/**
 * Reports whether some topic matches both filters. A topic is a filter that matches only itself.
 * @param {string} first
 * @param {string} second
 */
export function overlap(first: string, second: string): boolean;
/**
 * Reports whether every topic that matches the second filter also matches the first.
 * @param {string} first
 * @param {string} second
 */
export function covers(first: string, second: string): boolean;
/**
 * Finds items by their filters. Each device has an exact filter, so only those with wildcards are compared.
 * @template T
 */
export class FilterIndex<T> {
    /**
     * @param {string} filter
     * @param {T} item
     */
    add(filter: string, item: T): void;
    /**
     * Returns the items whose filters overlap a filter or match a topic, in the order in which they were added.
     * @param {string} filter
     */
    overlapping(filter: string): T[];
    #private;
}
