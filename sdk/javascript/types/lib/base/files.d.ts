export const SCHEME: "postrider-file:";
/** A folder that the app and its web server share. A reference is a short text, and names a file by its content. */
export class Files {
    /** @param {string} folder */
    constructor(folder: string);
    /**
     * Stores the data durably, and returns its reference. Only the extension of the name is kept.
     * @param {Uint8Array} data
     */
    save(data: Uint8Array, name?: string): Promise<string>;
    /**
     * Returns a file's data. For a wrong reference or a deleted file, it throws Failure with the code file_missing.
     * @param {string | { href: string }} reference
     * @returns {Promise<Uint8Array>}
     */
    read(reference: string | {
        href: string;
    }): Promise<Uint8Array>;
    #private;
}
