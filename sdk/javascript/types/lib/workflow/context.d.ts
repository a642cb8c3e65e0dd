/** The key of the InternalOptions among those of ctx.with. */
export const INTERNAL: unique symbol;
/**
 * What only an adapter can ask of a call or a run.
 * @typedef {Pick<import("./execution.js").Wait, "stop" | "limit"> & {
 *   confirmed?: boolean, leastDelay?: (failure: import("../base/errors.js").Failure) => number }} InternalOptions
 */
/** @type {(ctx: Workflow) => import("./execution.js").Execution} Gives adapters access without a public member of ctx. */
export let executionOf: (ctx: Workflow) => import("./execution.js").Execution;
/**
 * @typedef {object} CallOptions
 * @property {time.Duration} [timeout] A call throws Timeout if it has not started by then. A started call is waited for.
 *   In a concurrent workflow, a run throws Timeout if an attempt has not ended by then, and its function is interrupted.
 * @property {number} [retry] How often to repeat the operation after a Failure. Any error of a run's function then
 *   counts as a Failure.
 * @property {time.Duration} [backoff] The first delay, 1s by default. It doubles up to 5 minutes.
 */
/**
 * @template T
 * @typedef {T extends { readonly "~result": infer R } ? R
 *   : T extends (...args: any[]) => infer R ? json.Stored<Awaited<R>> : any} CallResult
 */
/**
 * @template T
 * @typedef {{ timeout?: time.Duration | Date, match?: (data: T) => boolean }} ReceiveOptions
 */
/**
 * @template T
 * @typedef {{ topic: string, payload: T }} Message
 */
/**
 * @template T
 * @typedef {T extends [...infer B, { failFast: boolean }]
 *   ? T extends PromiseLike<unknown>[] ? Results<T> : Results<B> : Results<T>} Gathered
 */
/**
 * @template T
 * @typedef {{ [I in keyof T]: Awaited<T[I]> }} Results
 */
/**
 * What a workflow can do. Any step may run the function again from its start, and replay the recorded results.
 *
 * So the function must do the same each time. Get times from now, and everything else that varies from call or run.
 */
export class Workflow extends Effects {
    /**
     * @param {json.Fields} request
     * @param {import("./execution.js").Execution} execution
     * @param {import("../agents/tool.js").Tools} tools
     * @param {string[]} [listen]
     */
    constructor(request: json.Fields, execution: import("./execution.js").Execution, tools: import("../agents/tool.js").Tools, listen?: string[]);
    /** The topic of the message that has started the run, and otherwise empty. */
    topic: string;
    /** Milliseconds from when the tick was due, or the message arrived, until it started the run. */
    late: number;
    /**
     * Reports progress to clients and the console, as JSON of at most 16 KiB. null clears it. A replay ignores it.
     * @param {unknown} value
     */
    status(value: unknown): void;
    /**
     * Performs a tool at most once. The tool is a function of the app, or the name of any tool of the node.
     * @template {AnyFunction | string} T
     * @param {T} tool
     * @param {CallArguments<T>} args
     * @returns {Promise<CallResult<T>>}
     */
    call<T extends AnyFunction | string>(tool: T, ...args: CallArguments<T>): Promise<CallResult<T>>;
    /**
     * Registers a call that is performed if the workflow fails, times out or is cancelled, latest first.
     *
     * In place of a tool, it also takes ctx.send or ctx.publish, followed by their arguments.
     * @template {AnyFunction | string} T
     * @param {T} tool
     * @param {CallArguments<T>} args
     * @returns {UndoHandle}
     */
    undo<T extends AnyFunction | string>(tool: T, ...args: CallArguments<T>): UndoHandle;
    /**
     * Executes a function that is harmless to repeat, such as a read or a model request, and records its result.
     *
     * It may run again after a crash, but never in a replay. The arguments are compared in a replay, but not stored.
     * @template {unknown[]} A
     * @template R
     * @param {(...args: A) => R} fn
     * @param {A} args
     * @returns {Promise<json.Stored<Awaited<R>>>}
     */
    run<A extends unknown[], R>(fn: (...args: A) => R, ...args: A): Promise<json.Stored<Awaited<R>>>;
    /**
     * In a function of run, the signal that interrupts it, as in ctx.run(() => fetch(url, { signal: ctx.signal })).
     * It is aborted only in a concurrent workflow.
     * @returns {AbortSignal}
     */
    get signal(): AbortSignal;
    /**
     * Returns call, undo and run with options, as in ctx.with({ retry: 3 }).call(ship, order). An undo has no timeout.
     * @param {CallOptions} options
     * @returns {Pick<Workflow, "call" | "undo" | "run">}
     */
    with(options: CallOptions): Pick<Workflow, "call" | "undo" | "run">;
    /**
     * Waits for a duration or until a time, across restarts.
     * @param {time.Duration | Date} until
     * @returns {Promise<void>}
     */
    sleep(until: time.Duration | Date): Promise<void>;
    /**
     * Returns the data of the oldest unread input of a type for which match is true, or waits for one.
     * @template T
     * @overload
     * @param {string} type
     * @param {Validator<T>} validator
     * @param {ReceiveOptions<T>} [options]
     * @returns {Promise<T>}
     */
    receive<T>(type: string, validator: Validator<T>, options?: ReceiveOptions<T> | undefined): Promise<T>;
    /**
     * Returns the data of the oldest unread input of a type for which match is true, or waits for one.
     * @overload
     * @param {string} type
     * @param {ReceiveOptions<any>} [options]
     * @returns {Promise<any>}
     */
    receive(type: string, options?: ReceiveOptions<any> | undefined): Promise<any>;
    /**
     * Waits for the next MQTT message for which match is true, and returns its topic and payload.
     * @template U
     * @overload
     * @param {string} topic
     * @param {Validator<U>} validator
     * @param {ReceiveOptions<Message<U>> & { withTopic: true }} options
     * @returns {Promise<Message<U>>}
     */
    message<U>(topic: string, validator: Validator<U>, options: ReceiveOptions<Message<U>> & {
        withTopic: true;
    }): Promise<Message<U>>;
    /**
     * Waits for the next MQTT message for which match is true, within a listen filter. It returns the payload.
     * @template V
     * @overload
     * @param {string} topic
     * @param {Validator<V>} validator
     * @param {ReceiveOptions<V>} [options]
     * @returns {Promise<V>}
     */
    message<V>(topic: string, validator: Validator<V>, options?: ReceiveOptions<V> | undefined): Promise<V>;
    /**
     * Waits for the next MQTT message for which match is true, within a listen filter. It returns the payload.
     * @overload
     * @param {string} topic
     * @param {ReceiveOptions<any> & { withTopic?: boolean }} [options]
     * @returns {Promise<any>}
     */
    message(topic: string, options?: (ReceiveOptions<any> & {
        withTopic?: boolean;
    }) | undefined): Promise<any>;
    /**
     * Returns the type and the data of the oldest unread input that has one of the types, or waits for one.
     * @template {(string | { timeout?: time.Duration | Date })[]} A
     * @param {A} args The options come last.
     * @returns {Promise<{ type: Extract<A[number], string>, data: any }>}
     */
    select<A extends (string | {
        timeout?: time.Duration | Date;
    })[]>(...args: A): Promise<{
        type: Extract<A[number], string>;
        data: any;
    }>;
    /**
     * Sends an input as send does, and returns what its handler returns.
     *
     * With the type start, it runs a child workflow. That is cancelled if this one stops meanwhile, unless detach is set.
     * @template [T=any]
     * @param {string} agent
     * @param {string} run
     * @param {string} type
     * @param {unknown} [data]
     * @param {{ timeout?: time.Duration, answer?: Validator<T>, detach?: boolean }} [options]
     * @returns {Promise<T>}
     */
    ask<T = any>(agent: string, run: string, type: string, data?: unknown, options?: {
        timeout?: time.Duration;
        answer?: Validator<T>;
        detach?: boolean;
    }): Promise<T>;
    /**
     * Waits for all operations and async functions. It then returns their results, or throws the first one's error.
     *
     * A failure cancels the other branches: started calls finish, and each branch is thrown Cancelled once. With a last
     * argument { failFast: false }, they continue, except for calls that await approval. { failFast: true } declares that
     * a failure ends the workflow, even if it is caught.
     * @template {PromiseLike<unknown>[] | [...PromiseLike<unknown>[], { failFast: boolean }]} T
     * @param {T} branches
     * @returns {Promise<Gathered<T>>}
     */
    gather<T extends PromiseLike<unknown>[] | [...PromiseLike<unknown>[], {
        failFast: boolean;
    }]>(...branches: T): Promise<Gathered<T>>;
    /**
     * Calls an async function, in which all operations work even if the workflow stops or has stopped.
     *
     * After a failure or a cancellation, the run's holds end first, but not its locks. The undo list follows later.
     * @template T
     * @param {() => T} fn
     * @returns {Promise<Awaited<T>>}
     */
    cleanup<T>(fn: () => T): Promise<Awaited<T>>;
    /**
     * Guards a change of the code. It is false in a run that had already passed this line, and otherwise true.
     * @param {string} name
     */
    changed(name: string): boolean;
    /**
     * Starts the function again with this data and an empty journal. It keeps unread inputs, but no undo.
     * @param {unknown} [data]
     * @returns {never}
     */
    restart(data?: unknown): never;
    #private;
}
/**
 * What only an adapter can ask of a call or a run.
 */
export type InternalOptions = Pick<import("./execution.js").Wait, "stop" | "limit"> & {
    confirmed?: boolean;
    leastDelay?: (failure: import("../base/errors.js").Failure) => number;
};
export type CallOptions = {
    /**
     * A call throws Timeout if it has not started by then. A started call is waited for.
     * In a concurrent workflow, a run throws Timeout if an attempt has not ended by then, and its function is interrupted.
     */
    timeout?: string | undefined;
    /**
     * How often to repeat the operation after a Failure. Any error of a run's function then
     * counts as a Failure.
     */
    retry?: number | undefined;
    /**
     * The first delay, 1s by default. It doubles up to 5 minutes.
     */
    backoff?: string | undefined;
};
export type CallResult<T> = T extends {
    readonly "~result": infer R;
} ? R : T extends (...args: any[]) => infer R ? json.Stored<Awaited<R>> : any;
export type ReceiveOptions<T> = {
    timeout?: time.Duration | Date;
    match?: (data: T) => boolean;
};
export type Message<T> = {
    topic: string;
    payload: T;
};
export type Gathered<T> = T extends [...infer B, {
    failFast: boolean;
}] ? T extends PromiseLike<unknown>[] ? Results<T> : Results<B> : Results<T>;
export type Results<T> = { [I in keyof T]: Awaited<T[I]>; };
import { Effects } from "../agents/effects.js";
import type { AnyFunction } from "../agents/tool.js";
import type { CallArguments } from "../agents/tool.js";
import { UndoHandle } from "./undo.js";
import * as json from "../base/json.js";
import * as time from "../base/time.js";
import type { Validator } from "../values/validators.js";
