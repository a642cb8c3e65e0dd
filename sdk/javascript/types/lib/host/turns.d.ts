export class Turns {
    /** A step is in progress, or has just ended and others are waiting. */
    busy: boolean;
    /** @param {() => void} action It sets busy if it begins a step. */
    take(action: () => void): void;
    /** Ends a step. The event loop runs before the next one, so that quick functions end while the node waits. */
    release(): void;
    #private;
}
