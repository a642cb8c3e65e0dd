export class Lifecycle {
    /**
     * @param {import("./agent.js").WorkflowAgent} agent
     * @param {json.Fields} request
     * @param {import("./execution.js").Execution} execution
     */
    constructor(agent: import("./agent.js").WorkflowAgent, request: json.Fields, execution: import("./execution.js").Execution);
    started: boolean;
    returned: boolean;
    /** @type {json.Fields | undefined} */
    asker: json.Fields | undefined;
    /** @type {string | undefined} */
    topic: string | undefined;
    /** @type {{ result: unknown } | { cause: string, error: string, code?: unknown } | undefined} How the run has ended. */
    ending: {
        result: unknown;
    } | {
        cause: string;
        error: string;
        code?: unknown;
    } | undefined;
    /** @type {Restart | undefined} */
    restart: Restart | undefined;
    /** @type {Error | undefined} What the function has thrown. */
    error: Error | undefined;
    agent: import("./agent.js").WorkflowAgent;
    request: json.Fields;
    execution: import("./execution.js").Execution;
    journal: import("./journal.js").Journal;
    scheduler: import("./scheduler.js").Scheduler;
    context: Workflow;
    /**
     * Applies an entry, and runs the code until all of it waits.
     * @param {json.Fields} entry
     * @param {boolean} live
     */
    apply(entry: json.Fields, live: boolean): Promise<void>;
    announceEnd(): void;
    /** If the code waits for no open operation, then no input could ever wake it. */
    checkProgress(): void;
    #private;
}
import * as json from "../base/json.js";
import { Restart } from "../base/errors.js";
import { Workflow } from "./context.js";
