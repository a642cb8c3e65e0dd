/** @import { Call } from "../base/scope.js" */
/** @import { Note } from "../values/notes.js" */
/** @import { Validator } from "../values/validators.js" */
/**
 * A parameter's validator, its name, or both. Without a name here, it has the name in the function's source.
 * @typedef {Validator | string | readonly [string, Validator]} Param
 */
/**
 * The types of the arguments that a list of Params describes.
 * @template {readonly Param[]} P
 * @typedef {{ -readonly [I in keyof P]:
 *   P[I] extends Validator<infer T> ? T : P[I] extends readonly [string, Validator<infer T>] ? T : any }} Arguments
 */
/**
 * The arguments for a tool: those of its function, or one JSON value if it is given by its name.
 * @template T
 * @typedef {T extends (...args: infer A) => any ? A : [args?: unknown]} CallArguments
 */
/**
 * @typedef {object} ToolOptions
 * @property {string} [description] Tells a model what the tool does.
 * @property {boolean} [idempotent] The node may retry a call whose outcome is unknown.
 * @property {boolean} [approve] Each call needs an approval.
 * @property {number} [concurrency] Limits the calls in flight. All tools with the limit 1 take turns with each other.
 * @property {import("../base/time.js").Duration} [timeout] Limits each attempt, in place of the node's --tool-timeout.
 * @property {Validator} [result] Validates the result when a workflow reads it.
 * @property {json.Fields} [inputSchema] The JSON Schema of the arguments, in place of the one from the validators.
 */
/** @typedef {(...args: any[]) => any} AnyFunction */
/** @typedef {{ status: "ok" | "error" | "uncertain", text: string, error?: unknown }} Outcome */
/** Returns the call that the calling tool is performing. */
export function currentCall(): Call;
/**
 * @param {string} what
 * @param {unknown} name
 */
export function checkName(what: string, name: unknown): string;
/**
 * Performs one attempt of a call. Only a Failure says that the action has not happened.
 * @param {Call} call
 * @param {() => unknown} fn
 * @param {(result: unknown) => unknown} [pack]
 * @returns {Promise<Outcome>}
 */
export function attempt(call: Call, fn: () => unknown, pack?: (result: unknown) => unknown): Promise<Outcome>;
export class Tool {
    /**
     * @param {string} name
     * @param {ToolOptions & { params?: readonly Param[] }} options
     * @param {AnyFunction} fn
     */
    constructor(name: string, options: ToolOptions & {
        params?: readonly Param[];
    }, fn: AnyFunction);
    /** @type {Tools | undefined} The tools of its app. A Sim has this tool in another list too. */
    owner: Tools | undefined;
    name: string;
    /** @type {ToolOptions & { params?: readonly Param[], userApproval?: boolean }} Only adapters set userApproval. */
    options: ToolOptions & {
        params?: readonly Param[];
        userApproval?: boolean;
    };
    fn: AnyFunction;
    guarded: AnyFunction;
    parameters: {
        name: string;
        optional: boolean;
        validator?: Validator;
    }[];
    defaults: {
        literal?: unknown;
        fields?: Record<string, unknown>;
    }[];
    /** Its parameters have their names from the source, where a bundler may change them. */
    renamable: boolean;
    /** @type {import("./parameters.js").Signature} */
    signature: import("./parameters.js").Signature;
    result: Validator<any> | undefined;
    describe(): {
        name: string;
        description: string;
        inputSchema: json.Fields;
        _meta: {
            "postrider/timeout_ms"?: number | undefined;
            "postrider/concurrency"?: number | undefined;
            "postrider/user_approval"?: boolean | undefined;
            "postrider/result_schema"?: json.Fields | undefined;
            "postrider/approve": boolean;
            "postrider/idempotent": boolean;
        };
    };
    /**
     * Names the arguments of a call.
     * @param {unknown[]} args
     */
    bind(args: unknown[]): {
        [k: string]: unknown;
    };
    /**
     * Sorts arguments like the parameters, which rebind relies on.
     * @param {json.Fields} named
     */
    inOrder(named: json.Fields): {
        [k: string]: any;
    };
    /**
     * Gives the current names to the arguments of a call that another build of this app has made.
     * @param {any} named
     */
    rebind(named: any): any;
    /**
     * Prepares the arguments of a call that names the tool. Their order means nothing, so rebind must not need it.
     * @param {unknown} named
     */
    bindNamed(named: unknown): unknown;
    /**
     * Returns the function's arguments for a call's JSON, or throws Invalid.
     * @param {unknown} named
     * @param {boolean} [unchanged] The validators must not convert it.
     */
    decode(named: unknown, unchanged?: boolean): any[];
    /**
     * Describes each value in a call's JSON that the validators convert, although it could also be their output.
     * @param {unknown} named
     */
    conversions(named: unknown): string[];
    /**
     * Returns the JSON of a call, with the notes that the tool needs. It throws Invalid if the tool would refuse it.
     * @param {any} named
     * @param {ValueRules} rules
     * @param {boolean} live A replay has no use for errors and warnings.
     */
    packArguments(named: any, rules: ValueRules, live: boolean): any;
    /**
     * Returns undefined for an invalid result. Without a validator, the value is the data itself.
     * @param {import("../values/notes.js").Sent} sent
     */
    readResult(sent: import("../values/notes.js").Sent): Reading | undefined;
    /**
     * Warns if the result validator would have made a difference to code that reads the result without it.
     * @param {import("../values/notes.js").Sent} sent
     */
    warnUnvalidated(sent: import("../values/notes.js").Sent): void;
    /**
     * @param {unknown} named
     * @param {Call} call
     * @param {AnyFunction} [fn] A fake.
     * @param {boolean} [own] The caller is an agent of this app.
     * @returns {Promise<Outcome>}
     */
    perform(named: unknown, call: Call, fn?: AnyFunction, own?: boolean): Promise<Outcome>;
    #private;
}
/** The tools of an app. */
export class Tools {
    /** @param {import("./rules.js").Peers} agents */
    constructor(agents: import("./rules.js").Peers);
    /** @type {Map<string, Tool>} */
    byName: Map<string, Tool>;
    /** @type {boolean | undefined} Whether a validator of a tool has a transform, once that is known. */
    haveTransforms: boolean | undefined;
    agents: import("./rules.js").Peers;
    rules: ValueRules;
    /** @param {Tool} tool */
    add(tool: Tool): void;
    /** @param {AnyFunction} fn */
    refuseTool(fn: AnyFunction): void;
    /** @param {any} fn */
    has(fn: any): boolean;
    /** @param {any} fn */
    find(fn: any): Tool;
    /**
     * Interprets the arguments of ctx.call.
     * @param {AnyFunction | string} target
     * @param {unknown[]} args
     * @returns {{ name: string, args: unknown, tool?: Tool }}
     */
    request(target: AnyFunction | string, args: unknown[]): {
        name: string;
        args: unknown;
        tool?: Tool;
    };
    /**
     * Returns the JSON of a request's arguments. Wrong ones for a function are the caller's bug, and not a failed call.
     * @param {{ name: string, args: unknown, tool?: Tool }} request
     */
    pack({ name, args, tool }: {
        name: string;
        args: unknown;
        tool?: Tool;
    }, live?: boolean): any;
    #private;
}
/**
 * A parameter's validator, its name, or both. Without a name here, it has the name in the function's source.
 */
export type Param = Validator | string | readonly [string, Validator];
/**
 * The types of the arguments that a list of Params describes.
 */
export type Arguments<P extends readonly Param[]> = { -readonly [I in keyof P]: P[I] extends Validator<infer T> ? T : P[I] extends readonly [string, Validator<infer T>] ? T : any; };
/**
 * The arguments for a tool: those of its function, or one JSON value if it is given by its name.
 */
export type CallArguments<T> = T extends (...args: infer A) => any ? A : [args?: unknown];
export type ToolOptions = {
    /**
     * Tells a model what the tool does.
     */
    description?: string | undefined;
    /**
     * The node may retry a call whose outcome is unknown.
     */
    idempotent?: boolean | undefined;
    /**
     * Each call needs an approval.
     */
    approve?: boolean | undefined;
    /**
     * Limits the calls in flight. All tools with the limit 1 take turns with each other.
     */
    concurrency?: number | undefined;
    /**
     * Limits each attempt, in place of the node's --tool-timeout.
     */
    timeout?: string | undefined;
    /**
     * Validates the result when a workflow reads it.
     */
    result?: Validator | undefined;
    /**
     * The JSON Schema of the arguments, in place of the one from the validators.
     */
    inputSchema?: json.Fields | undefined;
};
export type AnyFunction = (...args: any[]) => any;
export type Outcome = {
    status: "ok" | "error" | "uncertain";
    text: string;
    error?: unknown;
};
import type { Call } from "../base/scope.js";
import type { Validator } from "../values/validators.js";
import * as json from "../base/json.js";
import { ValueRules } from "./rules.js";
import { Reading } from "../values/values.js";
