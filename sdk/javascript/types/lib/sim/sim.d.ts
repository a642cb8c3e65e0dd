/**
 * Runs apps in memory, with virtual time. The promise of each action resolves when nothing more is due. Name a run on
 * another node as RUN@NODE.
 */
export class Sim {
    /**
     * Fakes replace tools, and take the same arguments. Other tools run for real. For a name that no app declares, a
     * tool's fake takes the call's JSON, and an agent's fake takes (type, data) and returns the answer.
     * @param {App | App[]} apps
     * @param {Record<string, import("../agents/tool.js").AnyFunction>} [fakes]
     * @param {{ now?: Date, maxRecord?: number, toolMaxResult?: number, functionWait?: string }} [options] The sizes are
     *   the node's flags. functionWait is how long, in real time, an action waits for a function of a concurrent workflow.
     */
    constructor(apps: App | App[], fakes?: Record<string, import("../agents/tool.js").AnyFunction>, { now, maxRecord, toolMaxResult, functionWait }?: {
        now?: Date;
        maxRecord?: number;
        toolMaxResult?: number;
        functionWait?: string;
    });
    /** @type {string[]} The names of the tools that were performed, once for each attempt. */
    calls: string[];
    /** @type {{ run: string, type: string, data: any }[]} */
    events: {
        run: string;
        type: string;
        data: any;
    }[];
    /** @type {{ topic: string, payload: any }[]} */
    messages: {
        topic: string;
        payload: any;
    }[];
    /** @type {{ agent: string, run: string, type: string, data: any }[]} What ctx.send and ctx.ask have sent. */
    commands: {
        agent: string;
        run: string;
        type: string;
        data: any;
    }[];
    /** @type {{ run: string, type: string, error: string }[]} */
    deadLetters: {
        run: string;
        type: string;
        error: string;
    }[];
    /** @type {{ agent: string, trigger: string }[]} The skipped starts, each with its schedule or topic. */
    skipped: {
        agent: string;
        trigger: string;
    }[];
    get now(): Date;
    /**
     * Sends an input, as postrider send does. With form, data has the fields of an HTTP form.
     * @param {string} agent
     * @param {string} run
     * @param {string} [type]
     * @param {unknown} [data]
     * @param {{ form?: boolean }} [options]
     */
    send(agent: string, run: string, type?: string, data?: unknown, options?: {
        form?: boolean;
    }): Promise<void>;
    /**
     * Publishes an MQTT message, as a device does. A string or a Uint8Array is sent as it is, and any other payload as JSON.
     *
     * With retain, the broker keeps it as the topic's value, which an empty payload clears. At qos 0, the broker does not
     * queue it for a stopped node.
     * @param {string} topic
     * @param {unknown} payload
     * @param {{ retain?: boolean, qos?: 0 | 1 | 2 }} [options]
     */
    publish(topic: string, payload: unknown, options?: {
        retain?: boolean;
        qos?: 0 | 1 | 2;
    }): Promise<void>;
    /**
     * Plays a device, as in play("valve", "2"). It reports its value now, and then answers each command at once. A device
     * whose command is a tool needs a fake of that tool instead.
     *
     * The result's value is the one that the device has now, whatever the node knows. set changes that without a command.
     * After offline, the device misses all commands and reports nothing. With online, it reports its value.
     * @param {string} devices
     * @param {string} name
     * @param {import("./played.js").PlayOptions} [options]
     * @returns {Promise<import("./played.js").PlayedDevice>}
     */
    play(devices: string, name: string, options?: import("./played.js").PlayOptions): Promise<import("./played.js").PlayedDevice>;
    /**
     * Lets time pass. Timers fire and schedules tick in the order of their times.
     * @param {import("../base/time.js").Duration} duration
     */
    advance(duration: import("../base/time.js").Duration): Promise<void>;
    /**
     * Replaces the code. Runs keep their states, and paused runs stay paused unless they are now unattended.
     * @overload
     * @param {...App} apps
     * @returns {void}
     */
    deploy(...apps: App[]): void;
    /**
     * With force: false, it refuses code that would strand an unfinished run, as postrider reload does.
     * @overload
     * @param {App | App[]} apps
     * @param {{ force?: boolean }} options
     * @returns {Promise<void>}
     */
    deploy(apps: App | App[], options: {
        force?: boolean;
    }): Promise<void>;
    /** Stops the node. Until start, it takes no steps, timers become overdue, and messages wait at the broker. */
    stop(): Promise<void>;
    /** Starts the stopped node. A run gets the broker's messages just before its first overdue timer. */
    start(): Promise<void>;
    /** Simulates a new connection to the devices' broker, for the handlers with retained: true or connect: true. */
    reconnect(): Promise<void>;
    /** Takes the steps that the constructor or deploy has made due. Every other action does that first. */
    settle(): Promise<void>;
    /**
     * Resumes a paused run. With skipUndo, a workflow gives up the failed undo at which it has paused.
     * @param {string} run
     * @param {{ skipUndo?: boolean }} [options]
     */
    resume(run: string, options?: {
        skipUndo?: boolean;
    }): Promise<void>;
    /**
     * Cancels a workflow, as postrider runs cancel does. With force, it ends any run at once, without its undo.
     * The run of a declared device never ends: a cancellation ends its holds, but not its locks.
     * @param {string} run
     * @param {string} [reason]
     * @param {{ force?: boolean }} [options]
     */
    cancel(run: string, reason?: string, options?: {
        force?: boolean;
    }): Promise<void>;
    /**
     * Approves the oldest call of a tool that awaits approval.
     * @param {string} tool
     */
    approve(tool: string): Promise<void>;
    /** @param {string} tool */
    reject(tool: string, reason?: string): Promise<void>;
    /**
     * Gives the oldest uncertain call of a tool a result or an error.
     * @param {string} tool
     * @param {unknown} [result]
     * @param {{ error?: string }} [options]
     */
    resolve(tool: string, result?: unknown, { error }?: {
        error?: string;
    }): Promise<void>;
    /**
     * Performs the oldest uncertain call of a tool again.
     * @param {string} tool
     */
    retry(tool: string): Promise<void>;
    /** @returns {string[]} The tools of the calls that await approval. */
    get awaitingApproval(): string[];
    /** @returns {string[]} The tools of the calls whose outcome is unknown, and which wait for a decision. */
    get uncertain(): string[];
    /**
     * Returns the names of an agent's runs, oldest first.
     * @param {string} agent
     */
    runs(agent: string): string[];
    /**
     * Returns the latest value of a workflow's ctx.status, or null.
     * @param {string} run
     */
    progress(run: string): any;
    /** @param {string} run */
    status(run: string): "done" | "failed" | "idle" | "paused";
    /**
     * Returns a run's state as JSON.
     * @param {string} run
     */
    state(run: string): any;
    /**
     * Returns the result of a finished workflow as JSON.
     * @param {string} run
     */
    result(run: string): any;
    /**
     * Returns why a run has failed or is paused.
     * @param {string} run
     */
    error(run: string): string;
    /** All clients share the routes, which remember the idempotency keys. */
    [TRANSPORT](): SimRoutes;
    #private;
}
import { App } from "../host/app.js";
import { TRANSPORT } from "../client/client.js";
import { SimRoutes } from "./routes.js";
