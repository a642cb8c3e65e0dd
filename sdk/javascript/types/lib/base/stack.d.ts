/** @typedef {{ stack?: string }} Site */
/**
 * Reports whether a source file is the user's own, and not part of the SDK or of an installed package.
 * @param {string} path
 */
export function inApplication(path: string): boolean;
/**
 * Creates an error with a stack of that many frames. By default, the SDK's own frames can crowd out the application's.
 * @template {Error} E
 * @param {() => E} create
 */
export function withStack<E extends Error>(create: () => E, frames?: number): E;
/** Returns FILE:LINE for the application's code that is running. */
export function runningLine(): string | undefined;
/**
 * Is like location, but ignores the frames that only await the code, such as the test that drives a Sim.
 * @param {unknown} error
 */
export function synchronousLocation(error: unknown): string | undefined;
/**
 * Returns FILE:LINE for the innermost frame of the application in an error's stack.
 * @param {unknown} error
 * @returns {string | undefined}
 */
export function location(error: unknown): string | undefined;
/**
 * Yields the frames of the application in an error's stack, innermost first.
 * @param {unknown} error
 */
export function applicationFrames(error: unknown): Generator<{
    path: string;
    line: number;
    column: number;
}, void, unknown>;
/**
 * Gives an error the current stack if its own has no line of the application.
 * @param {Error} error
 */
export function ensureLocation(error: Error): void;
/**
 * Returns the frames that all operations from one call site have in common.
 * @param {Site} site
 */
export function stableFrames({ stack }: Site): string;
/**
 * Reports whether a timer or I/O was started for a promise.
 * @param {Site} site
 */
export function isPromised({ stack }: Site): boolean;
/**
 * Reports whether the code ran in the executor of a new Promise.
 * @param {Site} site
 */
export function isInExecutor({ stack }: Site): boolean;
/**
 * Is like isInExecutor, for a call of a native promise's then.
 * @param {Site} site
 */
export function isThenInExecutor({ stack }: Site): boolean;
export type Site = {
    stack?: string;
};
