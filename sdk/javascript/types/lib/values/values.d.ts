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
    /**
     * Returns the value for code that may send it on.
     * @param {import("./conversions.js").Conversions} conversions
     */
    handTo(conversions: import("./conversions.js").Conversions): any;
    /** Gives up the original inputs without which the validator has the same output. A sender need not store those. */
    prune(): this;
    /**
     * Returns the notes that the validator has needed, and those that a later one may need if they are discreet and small.
     * @param {Note[]} spare
     */
    withSpare(spare: Note[]): Note[];
    /** Throws for a Map or a Set that would arrive as a list. */
    checkCollections(): this;
    /**
     * Warns of each difference from what the code has sent.
     * @param {string} owner The tool or the agent that declares the validator.
     */
    audit(owner: string, sent?: unknown): this;
    #private;
}
import type { Note } from "./notes.js";
import type { Validator } from "./validators.js";
import type { Sent } from "./notes.js";
