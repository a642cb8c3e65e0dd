/** @import { Input, Run } from "./run.js" */
export class Questions {
    /** @param {import("./node.js").SimNode} node */
    constructor(node: import("./node.js").SimNode);
    /**
     * @param {Run} run
     * @param {import("../agents/tool.js").AnyFunction} fake
     * @param {json.Fields} input
     */
    askFake(run: Run, fake: import("../agents/tool.js").AnyFunction, input: json.Fields): Promise<void>;
    /**
     * Cancels the workflow that a question has started. The same reply has withdrawn a pending question.
     * @param {Input} command
     */
    cancel(command: Input): void;
    /**
     * Answers a question that has become a dead letter.
     * @param {Run} run
     * @param {json.Fields} input
     * @param {string} problem
     */
    refuse(run: Run, input: json.Fields, problem: string): void;
    /**
     * Answers all who wait for a run that has been ended by force.
     * @param {Run} run
     */
    abort(run: Run): void;
    #private;
}
import type { Run } from "./run.js";
import * as json from "../base/json.js";
import type { Input } from "./run.js";
