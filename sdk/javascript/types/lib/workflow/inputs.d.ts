/** @import { Fields } from "../base/json.js" */
/** @import { Execution, Open } from "./execution.js" */
/** @import { Operation } from "./scheduler.js" */
export class Inputs {
    /** @param {Execution} execution */
    constructor(execution: Execution);
    /** @type {Fields[]} */
    unread: Fields[];
    /**
     * Lets a new operation take an input of these types.
     * @param {string} id
     * @param {string[]} types
     */
    listen(id: string, types: string[]): void;
    countUnread(): Fields;
    /** @param {Fields} entry */
    deliver(entry: Fields): void;
    /**
     * Changed is a bug in the app, so the input waits for the fix.
     * @param {Invalid} error
     */
    rejection(error: Invalid): Refused | Stuck;
    #private;
}
import type { Fields } from "../base/json.js";
import { Invalid } from "../values/validators.js";
import { Refused } from "../base/errors.js";
import { Stuck } from "../base/errors.js";
import type { Execution } from "./execution.js";
