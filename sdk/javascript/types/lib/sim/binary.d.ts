/** Returns the binary of the SDK's own npm package, or else the first one on the PATH. */
export function findBinary(): string;
export const NEEDS: "a Sim with devices needs the postrider binary";
export const REMEDY: "install the npm package of this SDK's release, or put the directory of its binary first on the PATH";
export class Ended extends Error {
}
export class Binary {
    /**
     * The process ends with this one at the latest, because its stdin closes.
     * @param {string} path
     * @param {string[]} args
     */
    constructor(path: string, args: string[]);
    path: string;
    /** @param {string} line */
    write(line: string): void;
    /** @returns {string} */
    read(timeoutMs?: number): string;
    kill(): void;
    #private;
}
