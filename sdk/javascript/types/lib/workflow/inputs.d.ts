/** @import { Fields } from "../base/json.js" */
/** @import { Execution, Open } from "./execution.js" */
/** @import { Trace } from "./runtime/causes.js" */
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
    /**
     * Makes an input unread again, because the receive that took it has lost a race, or its gather has failed.
     * @param {Fields} entry
     * @param {Operation} operation
     * @param {Trace} [carrier] A promise that has passed the input on, and that the code may still await.
     */
    giveBack(entry: Fields, operation: Operation, carrier?: Trace): void;
    /** @param {Fields} entry */
    restore(entry: Fields): void;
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
import type { Operation } from "./scheduler.js";
import type { Trace } from "./runtime/causes.js";
import { Invalid } from "../values/validators.js";
import { Refused } from "../base/errors.js";
import { Stuck } from "../base/errors.js";
import type { Execution } from "./execution.js";
