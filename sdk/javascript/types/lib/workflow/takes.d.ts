/** @import { Fields } from "../base/json.js" */
/** @import { Execution } from "./execution.js" */
/**
 * @typedef {object} Take
 * @property {Fields} entry
 * @property {string} name The type of an input, or else the operation that has got a message or an answer.
 * @property {Operation} wait
 */
export class Takes {
    /** @param {Execution} execution */
    constructor(execution: Execution);
    /**
     * @param {Operation} wait
     * @param {Fields} entry
     * @param {string} name
     */
    add(wait: Operation, entry: Fields, name: string): void;
    /** @param {Operation} wait Its input is unread again. */
    forget(wait: Operation): void;
    /**
     * Follows a gather that has succeeded.
     * @param {Operation} gather
     * @param {unknown[]} members
     * @param {unknown[]} values
     */
    passOn(gather: Operation, members: unknown[], values: unknown[]): void;
    /**
     * Follows a member whose result the code does not get, because another has failed.
     * @param {unknown} member
     * @param {unknown} value
     */
    giveBack(member: unknown, value: unknown): void;
    /**
     * Reports what the workflow leaves unread. A restart keeps the inputs.
     * @param {boolean} restarts
     */
    end(restarts: boolean): void;
    #private;
}
export type Take = {
    entry: Fields;
    /**
     * The type of an input, or else the operation that has got a message or an answer.
     */
    name: string;
    wait: Operation;
};
import { Operation } from "./scheduler.js";
import type { Fields } from "../base/json.js";
import type { Execution } from "./execution.js";
