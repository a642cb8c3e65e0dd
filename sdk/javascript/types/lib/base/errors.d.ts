/**
 * @param {unknown} error
 * @returns {error is Failure | Uncertain}
 */
export function isFailed(error: unknown): error is Failure | Uncertain;
/**
 * Reports whether a workflow may throw an error without having a bug.
 * @param {unknown} error
 */
export function isExpected(error: unknown): error is Failure | Uncertain | Cancelled | Restart;
/**
 * Reports whether a retry might cure an error, or one that has led to it.
 * @param {unknown} error
 */
export function isTransient(error: unknown): boolean;
/**
 * Reports whether an error, or one that has led to it, shows that the process lacks memory or descriptors.
 * @param {unknown} error
 */
export function isExhaustion(error: unknown): boolean;
/**
 * Returns an error's type and location. Its text is left out, because a summary may be published.
 * @param {unknown} error
 */
export function summary(error: unknown): string;
/** @param {unknown} error */
export function lastLine(error: unknown): string;
/**
 * Returns an error's stack and causes. Its other properties are left out, because HTTP clients keep credentials there.
 * @param {unknown} error
 * @returns {string}
 */
export function detail(error: unknown, depth?: number): string;
/**
 * Cuts the text of an error, which must never be what the node refuses.
 * @param {string} text
 */
export function shorten(text: string): string;
/** @param {Error} error */
export function failureText(error: Error): string;
/**
 * Returns a thrown value, or a substitute if a getter, a proxy or an odd member keeps this module from describing it.
 * @param {unknown} error
 */
export function readable(error: unknown): unknown;
/**
 * Prints an error. Its text may quote a user's data, so the log of a node has that only in development.
 * @param {string} prefix
 * @param {unknown} error
 * @param {(error: unknown) => string} describe
 */
export function logError(prefix: string, error: unknown, describe?: (error: unknown) => string): void;
/** @param {string} line */
export function log(line: string): void;
/**
 * The failures that were read from JSON. JavaScript cannot find a class by its name, so instanceof compares the names.
 * @type {WeakMap<object, { names: string[], is: (name: string) => boolean }>}
 */
export const restored: WeakMap<object, {
    names: string[];
    is: (name: string) => boolean;
}>;
/** @type {WeakMap<object, string>} An option that Failure does not know. A subclass may have its own. */
export const unknownOption: WeakMap<object, string>;
declare const Failure_base: new (message?: string, options?: {
    cause?: unknown;
}) => Error & {
    code?: any;
    data?: any;
    retry?: any;
};
/** An expected failure. In a tool, it promises that this attempt has not acted. In a workflow, it runs the undo list. */
export class Failure extends Failure_base {
    /**
     * The class, the code, the data and other JSON fields reach the caller. retry: false says that the failure is final.
     * @param {string} [message]
     * @param {{ code?: string | number, data?: unknown, retry?: boolean, cause?: unknown }} [options]
     */
    constructor(message?: string, options?: {
        code?: string | number;
        data?: unknown;
        retry?: boolean;
        cause?: unknown;
    });
}
/** An operation's timeout has passed. A call that throws it has certainly not run. */
export class Timeout extends Failure {
}
/** A call of an unattended workflow may or may not have acted. It is not a Failure, and is never retried. */
export class Uncertain extends Error {
    /** @readonly */
    readonly name: "Uncertain";
}
/** The workflow is stopping. It is not a Failure, and a catch block should throw it again. */
export class Cancelled extends Error {
    /** @readonly */
    readonly name: "Cancelled";
}
/** A step has failed, so that a node would pause its run, or wait for other code. The message has the stack. */
export class Paused extends Error {
}
/** Carries the data of ctx.restart to the top of the workflow. */
export class Restart extends Error {
    /** @param {{ data: unknown, types?: object }} start */
    constructor({ data, types }: {
        data: unknown;
        types?: object;
    });
    data: unknown;
    types: object | undefined;
}
/** The SDK's own reason for not taking a step. */
export class StepError extends Error {
    /**
     * The node groups and publishes the failures of an unattended agent by their summary. So a message that varies with
     * the input needs a summary that does not.
     * @param {string} message
     * @param {{ summary?: string, cause?: unknown }} [options]
     */
    constructor(message: string, options?: {
        summary?: string;
        cause?: unknown;
    });
    summary: string;
}
/** The step's input becomes a dead letter. */
export class Refused extends StepError {
}
/** The run cannot continue until a person has changed something. The message must hold no user data. */
export class Stuck extends StepError {
    /** @type {object | undefined} The error's field of that name, which only the operator sees. */
    mismatch: object | undefined;
}
/** The code has gone on with a wrong idea of what happened, so even an abort sends nothing that it has published. */
export class Misled extends Stuck {
}
/** The step has passed one of the node's limits. */
export class Exceeded extends Stuck {
}
/** An error that can name its line only if the step has traced its promises. */
export class Untraced extends Stuck {
}
/** A function in ctx.run has thrown too often. The cause is its last error. */
export class Exhausted extends Stuck {
}
/** This code cannot take any step of the run, whatever the input. */
export class Broken extends Stuck {
}
/** A kept workflow disagrees with the journal or with a replay, so the step is taken again without it. */
export class Diverged extends Error {
}
/** A function in ctx.run has thrown the cause. Unlike the workflow's own code, it may succeed in a retry. */
export class RunFailed extends Error {
}
/** The number of characters of an error's text in a workflow's state. */
export const MAX_TEXT: 500;
export {};
