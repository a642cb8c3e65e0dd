/** Sends all other output to stderr, and returns the function that writes to the node. */
export function takeOutput(): (text: string, done?: () => void) => void;
/**
 * Calls a function for each line from the node, and another at the end.
 * @param {(line: string) => void} onLine
 * @param {() => void} onEnd
 */
export function readLines(onLine: (line: string) => void, onEnd: () => void): void;
