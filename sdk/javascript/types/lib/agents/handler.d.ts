export const CONNECTED: "mqtt.connected";
export const EVERY_RUN: "*";
/**
 * The inputs of a handler. A string is an input's type or a timer's name, or an MQTT filter if it contains a slash. topic is
 * always a filter. schedule is a cron expression or an interval. connect gives an input at start-up and after each new
 * connection to the devices' broker.
 *
 * Messages, ticks and connect inputs go to the run that is named like the agent, unless run names another. For a
 * filter, {1} in run stands for level 1 of the topic, counted from 0. For connect, "*" means every existing run.
 *
 * maxAge skips a message that has waited for longer, and latest skips one if a newer message on its topic is waiting.
 * retained: true marks a state: the handler gets the broker's retained value after every connection. Otherwise the
 * topic carries events, and a value that the broker had retained is ignored.
 * @typedef {string | { topic: string, run?: string, maxAge?: time.Duration, latest?: boolean, retained?: boolean } |
 *   { schedule: string, run?: string } | { connect: true, run?: string }} Trigger
 */
/**
 * The outcome of a call that a handler has requested. Only an unattended agent gets uncertain: the tool may have acted.
 * code and data are those of the tool's Failure.
 * @template [T=any]
 * @typedef {{ id: string, tool: string, error: string, code?: any, data?: any } & (
 *   { ok: true, status: "ok", result: T } |
 *   { ok: false, status: "error" | "rejected" | "cancelled" | "expired" | "uncertain", result: null })} Result
 */
/**
 * What a handler may return, which is anything but a promise.
 * @typedef {void | null | string | number | bigint | boolean | (object & { then?: undefined })} Answer
 */
/** @typedef {{ kind: string, key: any, run: string, options?: Options, validator?: Validator, fn: AnyFunction }} Handler */
/**
 * Warns about declarations that would have no effect.
 * @typedef {object} Linter
 * @property {(text: string) => void} add
 * @property {(what: string, fn: unknown, surplus: number) => void} declaration
 * @property {(agent: string, handler: Handler, earlier: Handler[]) => void} handler
 * @property {(agent: string, declared: unknown) => void} state
 */
/** What a handler can do in its step. */
export class Context extends Effects {
    /**
     * @param {json.Fields} request
     * @param {Reply} reply
     * @param {Tools} tools
     */
    constructor(request: json.Fields, reply: Reply, tools: Tools);
    /** @readonly @type {json.Fields} The input as the agent protocol describes it. */
    readonly input: json.Fields;
    /** @readonly @type {string} The topic of a plain MQTT message, and otherwise empty. */
    readonly topic: string;
    /** @readonly @type {number} Milliseconds since a timer or a tick was due, or any other input arrived at the node. */
    readonly late: number;
    /**
     * Sends this run an input of the type name, after a duration or at a time. It replaces the timer of that name.
     * @param {string} name
     * @param {time.Duration | Date} when
     * @param {unknown} [data]
     * @param {never[]} surplus
     */
    timer(name: string, when: time.Duration | Date, data?: unknown, ...surplus: never[]): void;
    /**
     * Cancels the timer of that name, if there is one.
     * @param {string} name
     */
    cancel(name: string): void;
    /**
     * Requests a call. The handler for { result: tool } gets its outcome.
     * @template {AnyFunction | string} T
     * @param {T} tool
     * @param {CallArguments<T>} args
     */
    call<T extends AnyFunction | string>(tool: T, ...args: CallArguments<T>): void;
    /**
     * Returns call with options. A call that has not started within timeout expires. A run's calls are performed in
     * order, but a parallel call neither waits for others nor delays them.
     * @param {{ timeout?: time.Duration, parallel?: boolean }} options
     * @returns {Pick<Context, "call">}
     */
    with(options: {
        timeout?: time.Duration;
        parallel?: boolean;
    }): Pick<Context, "call">;
    /**
     * Ends the run after this step. The run must have no unfinished call.
     * @param {never[]} surplus
     */
    done(...surplus: never[]): void;
    #private;
}
/**
 * An agent whose runs each have a state of the type S.
 * @template S
 */
export class Agent<S> {
    /** @param {HandlerAgent} agent */
    constructor(agent: HandlerAgent);
    /**
     * Adds a handler for validated data. It changes the state in place, and its return value answers an ask.
     * @template T
     * @overload
     * @param {Trigger | Trigger[]} trigger
     * @param {Validator<T>} validator
     * @param {(state: S, ctx: Context, data: T) => Answer} handler
     * @returns {Agent<S>}
     */
    on<T>(trigger: Trigger | Trigger[], validator: Validator<T>, handler: (state: S, ctx: Context, data: T) => Answer): Agent<S>;
    /**
     * Adds a handler. It changes the state in place, and its return value answers an ask.
     * @overload
     * @param {Trigger | Trigger[]} trigger
     * @param {(state: S, ctx: Context, data: any) => Answer} handler
     * @returns {Agent<S>}
     */
    on(trigger: Trigger | Trigger[], handler: (state: S, ctx: Context, data: any) => Answer): Agent<S>;
    /**
     * Adds a handler for the outcomes of a tool's calls.
     * @template {AnyFunction | string} F
     * @overload
     * @param {{ result: F }} trigger
     * @param {(
     *   state: S, ctx: Context, outcome: Result<F extends AnyFunction ? json.Stored<Awaited<ReturnType<F>>> : any>
     * ) => Answer} handler
     * @returns {Agent<S>}
     */
    on<F extends AnyFunction | string>(trigger: {
        result: F;
    }, handler: (state: S, ctx: Context, outcome: Result<F extends AnyFunction ? json.Stored<Awaited<ReturnType<F>>> : any>) => Answer): Agent<S>;
    #private;
}
export class HandlerAgent {
    /**
     * @param {string} name
     * @param {{ state?: unknown, migrate?: (old: any) => unknown, pure?: boolean, unattended?: boolean }} options
     * @param {Tools} tools
     * @param {Linter} ignored
     */
    constructor(name: string, options: {
        state?: unknown;
        migrate?: (old: any) => unknown;
        pure?: boolean;
        unattended?: boolean;
    }, tools: Tools, ignored: Linter);
    kind: string;
    name: string;
    pure: boolean;
    unattended: boolean | undefined;
    ignored: Linter;
    /**
     * @param {any} trigger
     * @param {unknown} validator
     * @param {AnyFunction} fn
     */
    add(trigger: any, validator: unknown, fn: AnyFunction): void;
    /** Throws for a declaration that would make a step fail. */
    check(): void;
    /**
     * Describes the inputs that a user can send.
     * @returns {json.Fields[]}
     */
    inputs(): json.Fields[];
    /**
     * Returns the agent's schedules or connect triggers, each with its run.
     * @param {string} kind
     * @returns {Rule[]}
     */
    rules(kind: string): Rule[];
    /** @returns {Subscription[]} */
    subscriptions(): Subscription[];
    /**
     * Returns the handler for the commands of a type.
     * @param {string} [type]
     */
    readerOf(type?: string): Handler | undefined;
    /** @param {string} tool */
    validatesResult(tool: string): boolean;
    /** Returns the tools whose results have a handler. "*" stands for all. */
    results(): string[];
    /**
     * @param {json.Fields} request
     * @returns {json.Fields}
     */
    step(request: json.Fields): json.Fields;
    #private;
}
/**
 * The inputs of a handler. A string is an input's type or a timer's name, or an MQTT filter if it contains a slash. topic is
 * always a filter. schedule is a cron expression or an interval. connect gives an input at start-up and after each new
 * connection to the devices' broker.
 *
 * Messages, ticks and connect inputs go to the run that is named like the agent, unless run names another. For a
 * filter, {1} in run stands for level 1 of the topic, counted from 0. For connect, "*" means every existing run.
 *
 * maxAge skips a message that has waited for longer, and latest skips one if a newer message on its topic is waiting.
 * retained: true marks a state: the handler gets the broker's retained value after every connection. Otherwise the
 * topic carries events, and a value that the broker had retained is ignored.
 */
export type Trigger = string | {
    topic: string;
    run?: string;
    maxAge?: time.Duration;
    latest?: boolean;
    retained?: boolean;
} | {
    schedule: string;
    run?: string;
} | {
    connect: true;
    run?: string;
};
/**
 * The outcome of a call that a handler has requested. Only an unattended agent gets uncertain: the tool may have acted.
 * code and data are those of the tool's Failure.
 */
export type Result<T = any> = {
    id: string;
    tool: string;
    error: string;
    code?: any;
    data?: any;
} & ({
    ok: true;
    status: "ok";
    result: T;
} | {
    ok: false;
    status: "error" | "rejected" | "cancelled" | "expired" | "uncertain";
    result: null;
});
/**
 * What a handler may return, which is anything but a promise.
 */
export type Answer = void | null | string | number | bigint | boolean | (object & {
    then?: undefined;
});
export type Handler = {
    kind: string;
    key: any;
    run: string;
    options?: Options;
    validator?: Validator;
    fn: AnyFunction;
};
/**
 * Warns about declarations that would have no effect.
 */
export type Linter = {
    add: (text: string) => void;
    declaration: (what: string, fn: unknown, surplus: number) => void;
    handler: (agent: string, handler: Handler, earlier: Handler[]) => void;
    state: (agent: string, declared: unknown) => void;
};
import { Effects } from "./effects.js";
import * as json from "../base/json.js";
import * as time from "../base/time.js";
import type { AnyFunction } from "./tool.js";
import type { CallArguments } from "./tool.js";
import { Reply } from "./effects.js";
import type { Tools } from "./tool.js";
import type { Validator } from "../values/validators.js";
import type { Rule } from "./subscription.js";
import type { Subscription } from "./subscription.js";
import type { Options } from "./subscription.js";
