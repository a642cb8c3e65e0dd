export class Step {
    /**
     * @param {import("./agent.js").WorkflowAgent} agent
     * @param {json.Fields} request
     */
    constructor(agent: import("./agent.js").WorkflowAgent, request: json.Fields);
    /** @type {import("./journal.js").Leftover | undefined} The run before the step's input, if the replay has succeeded. */
    before: import("./journal.js").Leftover | undefined;
    /** The step starts one item of an undo list that is performed singly. */
    isTurn: boolean;
    /** The step has been taken before, and has printed its output then. */
    repeated: boolean;
    /** @type {import("./jobs.js").Jobs | undefined} Set if the functions of ctx.run overlap. */
    jobs: import("./jobs.js").Jobs | undefined;
    /** @type {ReadonlyMap<string, unknown> | undefined} The run's functions that are in flight or have an outcome. */
    functions: ReadonlyMap<string, unknown> | undefined;
    /** The step may start functions. */
    mayExecute: boolean;
    agent: import("./agent.js").WorkflowAgent;
    request: json.Fields;
    journal: Journal;
    reply: Reply;
    scheduler: Scheduler;
    execution: Execution;
    lifecycle: Lifecycle;
    start: number;
    /** Whether the code is exactly where a replay of the journal would leave it. */
    get isSuspended(): boolean;
    /** Whether the next step may be a long time away. */
    get waitsLong(): boolean;
    /**
     * Becomes the step for a request whose journal begins with this one's entries. If it reports that it cannot, it must
     * be discarded.
     * @param {json.Fields} request
     */
    resume(request: json.Fields): boolean;
    /** Whether the step's input begins the workflow. */
    get starts(): boolean;
    /** The error of a run that has been cancelled. */
    get cancellation(): string | undefined;
    /**
     * Throws if the code cannot continue the run.
     * @param {() => void} heartbeat
     */
    check(heartbeat: () => void): Promise<void>;
    /**
     * @param {() => void} heartbeat
     * @param {boolean} [refused] The node has refused the undo whose turn it is.
     * @returns {Promise<json.Fields>}
     */
    take(heartbeat: () => void, refused?: boolean): Promise<json.Fields>;
    /**
     * Takes the step without the code.
     * @param {json.Fields} entry
     * @param {boolean} resultHandled The code has registered an undo for the input.
     */
    abort(entry: json.Fields, resultHandled: boolean): Promise<any>;
    /**
     * Prepares an open ctx.run for execution.
     * @param {string} id
     * @returns {import("./job.js").Task}
     */
    task(id: string): import("./job.js").Task;
    #private;
}
import * as json from "../base/json.js";
import { Journal } from "./journal.js";
import { Reply } from "../agents/effects.js";
import { Scheduler } from "./scheduler.js";
import { Execution } from "./execution.js";
import { Lifecycle } from "./lifecycle.js";
