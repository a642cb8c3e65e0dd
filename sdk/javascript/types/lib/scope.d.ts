export function currentScope(): Scope | undefined;
/**
 * @template T
 * @param {Scope} scope
 * @param {() => T} body
 */
export function within<T>(scope: Scope, body: () => T): T;
/**
 * Runs a workflow's code. When the promise settles, the observer has seen all unhandled rejections.
 * @param {Observer} workflow
 * @param {() => Promise<void>} body
 */
export function isolate(workflow: Observer, body: () => Promise<void>): Promise<void>;
/** Resolves when no microtask is left. The caller must itself be a microtask, because only then does a tick run last. */
export function microtasks(): Promise<any>;
/**
 * Reports foreign promises to the observer while the body runs.
 * @param {() => Promise<void>} body
 */
export function watchForeign(body: () => Promise<void>): Promise<void>;
/**
 * What the process reports to a workflow's step.
 */
export type Observer = {
    /**
     * Output is discarded.
     */
    muted: boolean;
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
    step?: boolean;
    call?: import("./tool.js").Call;
};
