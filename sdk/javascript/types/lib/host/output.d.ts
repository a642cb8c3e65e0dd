/** Diverts the writes of each scope that has an output. takeOutput has already sent stdout to stderr. */
export function divertOutput(): void;
export class Lines {
    /** @param {(line: string) => void} send */
    constructor(send: (line: string) => void);
    ended: boolean;
    /** @param {Uint8Array} bytes */
    write(bytes: Uint8Array): void;
    end(): void;
    #private;
}
