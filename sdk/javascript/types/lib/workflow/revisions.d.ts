export class Revisions {
    /** @param {(request: Fields) => string} keyOf Names a request's run. */
    constructor(keyOf: (request: Fields) => string);
    /**
     * Keeps a step's reply for a moment, if the node would accept a revision of it.
     * @param {import("./step.js").Step} step
     * @param {Fields} fields
     */
    offer({ request, journal, mayExecute }: import("./step.js").Step, fields: Fields): void;
    /**
     * Prints the reply to a request if it was offered, so that a revision can reuse the bytes of its journal.
     * @param {Fields} request
     */
    print(request: Fields): Buffer<ArrayBufferLike>[] | undefined;
    /**
     * Ends a run's offer. It returns the revision with a function's entry, unless it is too late for that.
     * @param {string} key
     * @param {Fields} [entry]
     */
    close(key: string, entry?: Fields): Buffer<ArrayBufferLike>[] | undefined;
    #private;
}
import type { Fields } from "../base/json.js";
