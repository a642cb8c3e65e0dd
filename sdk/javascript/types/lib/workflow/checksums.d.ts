export class Checksums {
    /**
     * Returns json.checksum(value). It skips the long strings with which the operation's arguments have begun before.
     * @param {string} operation
     * @param {unknown} value
     */
    of(operation: string, value: unknown): string;
    #private;
}
