/** Sends all other output to stderr, and returns the function that writes to the node. */
export function takeOutput(): (text: string | Buffer[], done?: () => void) => void;
/**
 * Calls a function for each line from the node, and another at the end.
 * @param {(line: Buffer) => void} onLine The bytes are valid only until it returns.
 * @param {() => void} onEnd
 */
export function readLines(onLine: (line: Buffer) => void, onEnd: () => void): void;
/**
 * Returns a function that takes the chunks of a stream. It skips blank lines.
 * @param {(line: Buffer) => void} onLine
 * @returns {(chunk: Buffer) => void}
 */
export function splitLines(onLine: (line: Buffer) => void): (chunk: Buffer) => void;
