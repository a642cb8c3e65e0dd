export function currentScope(): Scope | undefined;
/**
 * @template T
 * @param {Scope} scope
 * @param {() => T} body
 */
export function within<T>(scope: Scope, body: () => T): T;
/**
 * Returns the error for a misuse of the SDK. The step fails even if the code catches it.
 * @param {Error} error
 */
export function misuse(error: Error): Error;
/**
 * Notes each read of a member that a class lacks. The TypeError that usually follows is invisible if the code catches
 * it. The read itself is no error, because libraries probe objects that way.
 * @param {{ prototype: object }} type
 */
export function watchMissingMembers({ prototype }: {
    prototype: object;
}): void;
/**
 * Runs a workflow's code. When the promise settles, the observer has seen all unhandled rejections.
 * @param {Observer} workflow
 * @param {() => Promise<void>} body
 */
export function isolate(workflow: Observer, body: () => Promise<void>): Promise<void>;
/** Resolves when no microtask is left. The caller must itself be a microtask, because only then does a tick run last. */
export function microtasks(): Promise<any>;
/**
 * Wraps a method, and returns a function that restores it.
 * @param {any} object
 * @param {string} name
 * @param {(original: Function, self: unknown, args: any[]) => unknown} wrapper
 */
export function replace(object: any, name: string, wrapper: (original: Function, self: unknown, args: any[]) => unknown): () => undefined;
/** Follows the promises of all workflows until the returned function is called. */
export function watchPromises(): () => void;
/**
 * What the process reports to a workflow's step.
 */
export type Observer = {
    flow: import("../workflow/runtime/causes.js").Flow;
    context?: import("../workflow/context.js").Workflow | undefined;
    sideEffect: (action: string, line?: string) => void;
    /**
     * The flow's clock when the code last read a member that ctx or an operation lacks.
     */
    slipped: number;
    /**
     * Output is discarded.
     */
    muted: boolean;
    /**
     * The code has reached the step's own entry, where foreign promises are reported.
     */
    live: boolean;
    uncaught: (error: unknown) => void;
    /**
     * It wants promised to be called.
     */
    tracing: boolean;
    halt: (error: unknown) => void;
    /**
     * The code has made or awaited a promise.
     */
    promised: (stack: Error) => void;
    /**
     * The code has made a promise for a timer or for I/O.
     */
    foreign: (stack: Error) => void;
    combine: (kind: Combinator, members: unknown[], combine: (members: unknown[]) => Promise<unknown>) => Promise<unknown>;
};
export type Combinator = "all" | "any" | "race";
export type Scope = {
    workflow?: Observer;
    runOf?: object;
    journalShare?: number;
    step?: boolean;
    misuse?: Error;
    call?: import("../agents/tool.js").Call;
};
