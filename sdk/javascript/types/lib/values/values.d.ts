/** A validator's output for a value that was sent. */
export class Reading {
    /**
     * Throws Invalid if the validator refuses the value.
     * @param {Validator | undefined} validator
     * @param {Sent} sent
     * @param {string} path
     * @param {(input: unknown) => unknown} [run] Validates in place of decode.
     */
    constructor(validator: Validator | undefined, sent: Sent, path: string, run?: (input: unknown) => unknown);
    /** @type {Note[]} The notes that the validator has needed. */
    used: Note[];
    /** @type {any} */
    value: any;
    /** The value is known to equal the data, as it usually does. */
    verbatim: boolean;
    validator: Validator | undefined;
    path: string;
    data: unknown;
    notes: Note[];
    input: any;
    /** Returns the value for code that may change it. */
    take(): any;
    /**
     * Returns where the validator has done more than rebuild a type or add a default.
     * @param {unknown} sent As JSON.
     * @returns {{ changes: Change[], dropped: Keys[] }}
     */
    differences(sent?: unknown): {
        changes: Change[];
        dropped: Keys[];
    };
    /**
     * Throws Changed for the first such difference.
     * @param {unknown} [sent]
     * @param {(at: Keys) => boolean} matters
     */
    checkUnchanged(sent?: unknown, matters?: (at: Keys) => boolean): this;
    /** Throws for a Map or a Set that would arrive as a list. */
    checkCollections(): this;
    /**
     * Warns of each value that arrives as another type.
     * @param {string} owner The tool or the agent that declares the validator.
     */
    audit(owner: string): this;
    #private;
}
import type { Note } from "./notes.js";
import type { Validator } from "./validators.js";
import type { Change } from "./places.js";
import type { Keys } from "./places.js";
import type { Sent } from "./notes.js";
