/**
 * A tool's function. If its options have a result validator, ctx.call returns that validator's type.
 * @template F, O
 * @typedef {O extends Validator<infer T> ? F & { readonly "~result": T } : F} Declared
 */
/** The agents, workflows and tools of a program. */
export class App {
    /**
     * version names this release of the code, in at most 32 printable characters. postrider status and the fold show it, and
     * other nodes at the broker can read it.
     * @param {{ strict?: true, version?: string | undefined }} [options]
     */
    constructor(options?: {
        strict?: true;
        version?: string | undefined;
    });
    /**
     * Declares a function as a tool, and returns it. A call names its arguments like the function's parameters.
     * A handler or a workflow must perform the returned function with ctx.call, and cannot invoke it.
     *
     * Throw Failure if the action has not happened. After any other error its outcome is unknown: the node then retries an
     * idempotent tool, and otherwise waits for an operator, unless the agent is unattended.
     * @template {AnyFunction} F
     * @overload
     * @param {string} name
     * @param {F} fn
     * @returns {F}
     */
    tool<F extends AnyFunction>(name: string, fn: F): F;
    /**
     * Declares a function as a tool whose arguments are validated, and returns it.
     * @template {readonly Param[] | []} P
     * @template {(...args: Arguments<P>) => unknown} G
     * @template {Validator | undefined} [V=undefined]
     * @overload
     * @param {string} name
     * @param {ToolOptions & { params: P, result?: V }} options
     * @param {G} fn
     * @returns {Declared<G, V>}
     */
    tool<P extends readonly Param[] | [], G extends (...args: Arguments<P>) => unknown, V extends Validator | undefined = undefined>(name: string, options: ToolOptions & {
        params: P;
        result?: V;
    }, fn: G): Declared<G, V>;
    /**
     * Declares a function as a tool with options, and returns it.
     * @template {AnyFunction} H
     * @template {Validator | undefined} [W=undefined]
     * @overload
     * @param {string} name
     * @param {ToolOptions & { params?: undefined, result?: W }} options
     * @param {H} fn
     * @returns {Declared<H, W>}
     */
    tool<H extends AnyFunction, W extends Validator | undefined = undefined>(name: string, options: ToolOptions & {
        params?: undefined;
        result?: W;
    }, fn: H): Declared<H, W>;
    /**
     * Declares an async function as a workflow. An input of the type start begins it, and its result ends the run.
     * @overload
     * @param {string} name
     * @param {(ctx: Workflow, data: any) => Promise<unknown>} fn
     * @returns {void}
     */
    workflow(name: string, fn: (ctx: Workflow, data: any) => Promise<unknown>): void;
    /**
     * Declares an async function as a workflow whose start data is validated.
     * @template T
     * @overload
     * @param {string} name
     * @param {Validator<T>} validator
     * @param {(ctx: Workflow, data: T) => Promise<unknown>} fn
     * @returns {void}
     */
    workflow<T>(name: string, validator: Validator<T>, fn: (ctx: Workflow, data: T) => Promise<unknown>): void;
    /**
     * Declares a workflow with options.
     * @overload
     * @param {string} name
     * @param {WorkflowOptions} options
     * @param {(ctx: Workflow, data: any) => Promise<unknown>} fn
     * @returns {void}
     */
    workflow(name: string, options: WorkflowOptions, fn: (ctx: Workflow, data: any) => Promise<unknown>): void;
    /**
     * Declares a workflow with options, whose start data is validated.
     * @template U
     * @overload
     * @param {string} name
     * @param {WorkflowOptions} options
     * @param {Validator<U>} validator
     * @param {(ctx: Workflow, data: U) => Promise<unknown>} fn
     * @returns {void}
     */
    workflow<U>(name: string, options: WorkflowOptions, validator: Validator<U>, fn: (ctx: Workflow, data: U) => Promise<unknown>): void;
    /**
     * Declares a workflow with options, whose start data is validated.
     * @template V
     * @overload
     * @param {string} name
     * @param {Validator<V>} validator
     * @param {WorkflowOptions} options
     * @param {(ctx: Workflow, data: V) => Promise<unknown>} fn
     * @returns {void}
     */
    workflow<V>(name: string, validator: Validator<V>, options: WorkflowOptions, fn: (ctx: Workflow, data: V) => Promise<unknown>): void;
    /**
     * Declares an agent, whose method on adds handlers. The state is an object with the values for a new run, or a validator
     * with defaults. migrate can convert the stored state before each step.
     *
     * pure declares that the handlers act only through ctx and the state. The node then commits several steps of a run at
     * once, and may discard a step and compute it again.
     *
     * unattended declares that no failure may wait for a person. The input of a failed step becomes a dead letter, a call
     * whose outcome is unknown gets the result uncertain, and the run continues.
     * @template {object} [S={}]
     * @param {string} name
     * @param {{ state?: S, migrate?: (old: any) => unknown, pure?: boolean, unattended?: boolean }} [options]
     * @param {never[]} surplus
     * @returns {Agent<S extends Validator<infer T> ? T : S>}
     */
    agent<S extends object = {}>(name: string, options?: {
        state?: S;
        migrate?: (old: any) => unknown;
        pure?: boolean;
        unattended?: boolean;
    }, ...surplus: never[]): Agent<S extends Validator<infer T> ? T : S>;
    /**
     * Declares devices that are at rest unless they are held. A command is repeated until the device reports it.
     * @param {string} name
     * @param {Iterable<string> & object} devices Their names.
     * @param {DeviceOptions} options
     * @param {never[]} surplus
     * @returns {Devices}
     */
    devices(name: string, devices: Iterable<string> & object, options: DeviceOptions, ...surplus: never[]): Devices;
    /**
     * Declares a settings file that the program reads at import, and returns path. The node treats it as code.
     * @template {string | { href: string }} P
     * @param {P} path A path, or a file URL.
     * @param {never[]} surplus
     * @returns {P}
     */
    watch<P extends string | {
        href: string;
    }>(path: P, ...surplus: never[]): P;
    /**
     * Serves the node on stdin and stdout, until the node closes stdin. Given import.meta, or module in CommonJS, it does
     * nothing unless that module is the program, so that a test can import it.
     * @param {{ url: string } | { filename: string }} [meta]
     */
    main(meta?: {
        url: string;
    } | {
        filename: string;
    }): void;
    #private;
}
/**
 * A tool's function. If its options have a result validator, ctx.call returns that validator's type.
 */
export type Declared<F, O> = O extends Validator<infer T> ? F & {
    readonly "~result": T;
} : F;
import type { AnyFunction } from "../agents/tool.js";
import type { Param } from "../agents/tool.js";
import type { Arguments } from "../agents/tool.js";
import type { Validator } from "../values/validators.js";
import type { ToolOptions } from "../agents/tool.js";
import type { Workflow } from "../workflow/context.js";
import type { WorkflowOptions } from "../agents/subscription.js";
import { Agent } from "../agents/handler.js";
import type { DeviceOptions } from "../devices/devices.js";
import { Devices } from "../devices/devices.js";
