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
/** Follows the promises of all workflows until the returned function is called. */
export function watchPromises(): () => void;
/**
 * What the patches report to a workflow's step.
 */
export type Hooks = {
    flow: import("./causes.js").Flow;
    /**
     * The flow's clock when the code last read a member that ctx or an operation lacks.
     */
    slipped: number;
    /**
     * The code has reached the step's own entry, where foreign promises are reported.
     */
    live: boolean;
    /**
     * Set if the code reads web streams.
     */
    streamAdvice?: string | undefined;
    /**
     * Such code has scheduled a tick, so it does not wait yet.
     */
    ticked: boolean;
    uncaught: (error: unknown) => void;
    /**
     * It wants promised to be called.
     */
    tracing: boolean;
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
export type Observer = import("../../base/scope.js").RunningWorkflow & Hooks;
export type Combinator = "all" | "any" | "race";
