/** Collects the warnings about a program's declarations, each with the line that is running. */
export class Ignored {
    /** @type {Set<string>} */
    warnings: Set<string>;
    /** The node has read the declarations. */
    closed: boolean;
    /** @param {string} text */
    add(text: string): void;
    /**
     * @param {string} what
     * @param {unknown} fn
     * @param {number} surplus How many arguments follow the last one that has a meaning.
     */
    declaration(what: string, fn: unknown, surplus: number): void;
    /**
     * @param {string} agent
     * @param {Handler} handler
     * @param {Handler[]} earlier
     */
    handler(agent: string, handler: Handler, earlier: Handler[]): void;
    /**
     * @param {string} agent
     * @param {unknown} declared A validator, or the defaults.
     */
    state(agent: string, declared: unknown): void;
}
import type { Handler } from "../agents/handler.js";
