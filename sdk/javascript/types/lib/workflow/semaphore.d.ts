export class Semaphore {
    /** @param {number} places */
    constructor(places: number);
    /**
     * Calls back with true once the caller has a place, or with false if the returned function ends the wait first.
     * @param {(granted: boolean) => void} callback
     */
    acquire(callback: (granted: boolean) => void): () => undefined;
    release(): void;
    #private;
}
