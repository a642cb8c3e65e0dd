/** @import { Fields } from "./json.js" */
export const TIMER: "workflow.timer";
/**
 * @typedef {object} Wait
 * @property {"call" | "run" | "ask" | "sleep" | "receive" | "resume"} kind
 * @property {string} name
 * @property {import("./validate.js").Validator} [validator] Of the result.
 * @property {boolean} [compensation]
 * @property {(value: any) => unknown} [match] Of a receive.
 * @property {() => unknown} [fn] Of a run.
 */
/**
 * An operation that waits for an entry.
 * @typedef {Wait & { label: string, operation: Operation, hasTimer: boolean, abandoned: boolean }} Open
 */
export class Execution {
    /**
     * @param {import("./journal.js").Journal} journal
     * @param {import("./effects.js").Reply} reply
     * @param {import("./scheduler.js").Scheduler} scheduler
     */
    constructor(journal: import("./journal.js").Journal, reply: import("./effects.js").Reply, scheduler: import("./scheduler.js").Scheduler);
    /** @type {Map<string, Open>} */
    open: Map<string, Open>;
    /** @type {Fields[]} */
    unread: Fields[];
    /** @type {string | undefined} Why new operations throw Cancelled. */
    stopped: string | undefined;
    compensating: boolean;
    /** @type {{ name: string, perform: () => Operation | undefined }[]} A command or a message has no operation. */
    compensations: {
        name: string;
        perform: () => Operation | undefined;
    }[];
    journal: import("./journal.js").Journal;
    reply: import("./effects.js").Reply;
    scheduler: import("./scheduler.js").Scheduler;
    /**
     * Records an operation, or compares it with the journal. It returns undefined if the workflow has halted.
     * @param {string} operation
     * @param {() => string | undefined} [where]
     */
    record(operation: string, where?: () => string | undefined): string | undefined;
    /**
     * Records a message or a command.
     * @param {string} action
     */
    act(action: string): void;
    /** The code goes on. If it has acted since a Cancelled, it did so in a catch block, and not in a finally block. */
    checkSwallowed(): void;
    /** Returns the error for an operation after the workflow has stopped. */
    refusal(): Cancelled;
    /**
     * Opens an operation. Without an ID, it has not been opened: it throws Cancelled, or never finishes.
     * @param {Wait} wait
     * @param {string} [detail]
     * @returns {{ id?: string, operation: Operation }}
     */
    start(wait: Wait, detail?: string): {
        id?: string;
        operation: Operation;
    };
    /**
     * @param {string} id
     * @param {Fields} due
     */
    setTimer(id: string, due: Fields): void;
    /**
     * @param {string} name
     * @param {Operation} operation
     */
    track(name: string, operation: Operation): Operation;
    /** Waits for all calls and branches, and reports the failures that the workflow has never awaited. */
    drain(): Promise<void>;
    /** Ends the branches that still wait after the function has returned or restarted. */
    cutOffBranches(): void;
    /** Reports forgotten awaits. Before the end, they cannot be told from an operation that is awaited later. */
    warnForgotten(): void;
    /**
     * @param {string} operation
     * @param {Failure} failure
     */
    warnUnawaited(operation: string, failure: Failure): void;
    /**
     * @param {string} type
     * @param {Fields} data
     */
    warn(type: string, data: Fields): void;
    /**
     * Makes every wait and every new operation throw Cancelled. Calls stay open, because they may have started.
     * @param {string} reason
     */
    stop(reason: string): void;
    /**
     * Returns the ID of the oldest open operation of a kind.
     * @param {Wait["kind"]} kind
     */
    find(kind: Wait["kind"]): string | undefined;
    countUnread(): Fields;
    /**
     * Finishes the operations that an entry concerns. The code that waits for them becomes ready.
     * @param {Fields} entry
     */
    apply(entry: Fields): void;
    /**
     * Gives a new receive the oldest input that suits it. It is too late to make an invalid one a dead letter.
     * @param {string} id
     */
    takeUnread(id: string): void;
    #private;
}
export type Wait = {
    kind: "call" | "run" | "ask" | "sleep" | "receive" | "resume";
    name: string;
    /**
     * Of the result.
     */
    validator?: import("./validate.js").Validator<any> | undefined;
    compensation?: boolean | undefined;
    /**
     * Of a receive.
     */
    match?: ((value: any) => unknown) | undefined;
    /**
     * Of a run.
     */
    fn?: (() => unknown) | undefined;
};
/**
 * An operation that waits for an entry.
 */
export type Open = Wait & {
    label: string;
    operation: Operation;
    hasTimer: boolean;
    abandoned: boolean;
};
import type { Fields } from "./json.js";
import { Operation } from "./scheduler.js";
import { Cancelled } from "./errors.js";
import { Failure } from "./errors.js";
