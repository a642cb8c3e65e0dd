/**
 * Diverts the writes of each scope that has an output. takeOutput has already sent stdout to stderr.
 * @param {() => Lines | undefined} ofStep Returns the output for all other writes, if there is one.
 */
export function divertOutput(ofStep: () => Lines | undefined): void;
export class Lines {
    /** @param {(line: string) => void} send */
    constructor(send: (line: string) => void);
    ended: boolean;
    /** @param {Uint8Array} bytes */
    write(bytes: Uint8Array): void;
    end(): void;
    #private;
}
