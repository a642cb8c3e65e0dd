/**
 * @typedef {object} Wait
 * @property {"call" | "run" | "ask" | "sleep" | "receive" | "select" | "message" | "device" | "release" | "resume"
 *   | "turn"} kind
 * @property {string} name
 * @property {import("../values/validators.js").Validator} [validator] Validates the result.
 * @property {boolean} [compensation]
 * @property {(value: any) => unknown} [match] Only for a receive or a message.
 * @property {boolean} [withTopic] Only for a message.
 * @property {number} [hold] Only for a device: the number of the hold.
 * @property {import("../agents/tool.js").AnyFunction} [fn] The function of a run.
 * @property {unknown[]} [args] The arguments of a run.
 * @property {boolean} [retried] The operation is a run with the option retry.
 * @property {Fields} [call] The tool and the arguments of a call.
 * @property {() => Operation} [whole] Returns the operation that includes a call's retries.
 * @property {Stuck} [stranded] Why the tool could not perform a call any more, or no message could arrive.
 * @property {Fields} [child] Only for an ask: the agent and the run to cancel with this one.
 * @property {boolean} [detach]
 * @property {boolean} [brief] It usually ends within seconds.
 * @property {import("./semaphore.js").Semaphore} [limit] Each attempt of a run's job needs a place in it.
 * @property {{ error?: Error, poll(): Error | undefined }} [stop] Once it has an error, the operation does not start.
 */
/**
 * An operation that waits for an entry.
 * @typedef {Wait & { label: string, operation: Operation, timer?: boolean, abandoned?: boolean, cancelling?: boolean,
 *   block?: import("./cleanup.js").Block,
 *   withdrawal?: Error, receive?: import("./runtime/races.js").Candidate, stored?: Fields }} Open
 */
export class Execution {
    /**
     * @param {Fields} request
     * @param {import("./agent.js").WorkflowAgent} agent
     * @param {import("./journal.js").Journal} journal
     * @param {import("../agents/effects.js").Reply} reply
     * @param {import("./scheduler.js").Scheduler} scheduler
     */
    constructor(request: Fields, { tools, concurrent }: import("./agent.js").WorkflowAgent, journal: import("./journal.js").Journal, reply: import("../agents/effects.js").Reply, scheduler: import("./scheduler.js").Scheduler);
    /** @type {Map<string, Open>} */
    open: Map<string, Open>;
    inputs: Inputs;
    takes: Takes;
    cleanup: Cleanup;
    follows: Follows;
    children: Children;
    branches: Branches;
    /** @type {string | undefined} Why new operations throw Cancelled. */
    stopped: string | undefined;
    /** The stop is a failure or a cancellation. */
    failing: boolean;
    compensating: boolean;
    /** @type {import("./journal.js").Undo[]} */
    undo: import("./journal.js").Undo[];
    /** @type {import("./journal.js").Undo[]} The items that this step has added to undo. */
    registered: import("./journal.js").Undo[];
    /** @type {import("./journal.js").Undo[]} Also has the withdrawn items, because older code may have performed them. */
    allUndos: import("./journal.js").Undo[];
    /** @type {WeakSet<import("./journal.js").Undo>} */
    withdrawnUndos: WeakSet<import("./journal.js").Undo>;
    /** @type {string[]} The calls and asks that have succeeded, and that no undo has followed. */
    acted: string[];
    /** The compensation has left an action in place. */
    incomplete: boolean;
    /** @type {number | undefined} At least the size of undo. It is unknown until a new step registers an item. */
    undoBytes: number | undefined;
    /** @type {Map<string, { stack?: string }> | undefined} Collects the call sites of new operations. */
    sites: Map<string, {
        stack?: string;
    }> | undefined;
    /** @type {(() => void)[]} What must happen only once, although a process may take a step twice to check it. */
    whenFinal: (() => void)[];
    journal: import("./journal.js").Journal;
    reply: import("../agents/effects.js").Reply;
    scheduler: import("./scheduler.js").Scheduler;
    concurrent: boolean;
    /** The functions of ctx.run execute between steps. */
    overlaps: boolean;
    unattended: boolean;
    /** @type {Gathers} */
    gathers: Gathers;
    fingerprints: Fingerprints;
    signatures: Signatures;
    races: Races;
    /**
     * Forgets what belongs to the previous step, so that everything is as after a replay.
     * @param {Fields} request
     */
    nextStep(request: Fields): void;
    /**
     * Notes a call site. It returns the stack that all operations from there share, to save memory.
     * @param {string} operation Without a topic or a type, which may differ each time.
     * @param {{ stack?: string }} origin Its whole stack counts, because one helper function may start all operations.
     */
    noteSite(operation: string, origin: {
        stack?: string;
    }): {
        stack?: string;
    };
    /**
     * Records an operation, or compares it with the journal. It returns undefined if the workflow has halted.
     * @param {string} operation
     * @param {() => string | undefined} [where]
     * @param {Fields} [effect] The operation's call, command or message.
     */
    record(operation: string, where?: () => string | undefined, effect?: Fields): string | undefined;
    /**
     * Records a message or a command. It returns Cancelled to stop a branch that continues after a started call. A branch
     * that has seen Cancelled is cleaning up.
     * @param {string} action
     * @param {string} checksum
     * @param {Fields} effect
     */
    act(action: string, checksum: string, effect: Fields): Cancelled | undefined;
    /** The code goes on. If it has acted since a Cancelled without passing that on, it did so in a catch block. */
    checkSwallowed(): void;
    /** Returns the error for an operation after the workflow has stopped. */
    refusal(): Cancelled;
    /** @param {string} operation */
    reportNotCalled(operation: string): void;
    /**
     * Opens an operation. Without an ID, it has not been opened: it throws Cancelled, or never finishes.
     * @param {Wait} wait
     * @param {string} [detail]
     * @param {Fields} [effect]
     * @returns {{ id?: string, operation: Operation }}
     */
    start(wait: Wait, detail?: string, effect?: Fields): {
        id?: string;
        operation: Operation;
    };
    /** Fails the step if no later one could cancel all open operations. */
    checkOpen(): void;
    /**
     * Fails a step that starts a fan-out whose results cannot fit the journal.
     * @param {number} limit The most entries. The one that ends or restarts the workflow does not count.
     */
    checkRoom(limit: number): void;
    /**
     * @param {Fields} call
     * @param {string} current The checksum of its arguments.
     * @param {Partial<Wait>} fields
     */
    call(call: Fields, current: string, fields: Partial<Wait>): Operation;
    /**
     * @param {Fields} due
     * @param {Partial<Wait>} [fields]
     */
    sleep(due: Fields, fields?: Partial<Wait>): Operation;
    /**
     * @param {() => Operation} attempt
     * @param {{ retry?: number, backoff?: number }} retries
     * @param {Partial<Wait>} [fields] The fields of each delay.
     * @param {(failure: Failure) => number} [leastDelay] In seconds. It may throw to end the retries.
     */
    repeat(attempt: () => Operation, { retry, backoff }: {
        retry?: number;
        backoff?: number;
    }, fields?: Partial<Wait>, leastDelay?: (failure: Failure) => number): Promise<any>;
    /**
     * @param {string} id
     * @param {Fields} due
     */
    setTimer(id: string, due: Fields): void;
    /**
     * @param {string} type
     * @param {Fields} data
     */
    warn(type: string, data: Fields): void;
    /**
     * Makes every wait and every new operation throw Cancelled. Calls and children stay open: they may be acting.
     * Cleanup continues. It delays the undo list, so the holds end now.
     * @param {string} reason
     */
    stop(reason: string, { children }?: {
        children?: boolean | undefined;
    }): void;
    /**
     * Returns the reason of the workflow's stop, if that applies to an operation.
     * @param {Open} waiting
     */
    stopOf(waiting: Open): string | undefined;
    /**
     * Ends the operations of one agent with an error. A call that the node knows stays open, because it may have started.
     * @param {Wait["stop"]} stop
     * @param {Error} error
     */
    withdraw(stop: Wait["stop"], error: Error): void;
    /**
     * Ends an operation of a cancelled branch. A call or a child of an earlier step may be acting, so its result decides.
     * @param {string} id
     * @param {Error} error
     */
    interrupt(id: string, error: Error): void;
    /** Removes the calls of this step that have been withdrawn from the reply. */
    dropClosedCalls(): void;
    get isEnding(): boolean;
    /** Ends an interruption. */
    resume(): void;
    /**
     * Is like stop, and also withdraws the unstarted calls of earlier steps.
     * @param {string} reason
     */
    fail(reason: string): void;
    /** Returns what must be finished if the code is given up. */
    leftover(): {
        undo: import("./journal.js").Undo[];
        open: Fields[];
        not_undone: boolean;
    };
    /**
     * Opens an operation that leftover has described.
     * @param {Fields} stored
     */
    reopen({ id, kind, name, ...fields }: Fields): Open;
    /** @param {string} id */
    isNew(id: string): boolean;
    /**
     * Returns the ID of the oldest open operation of a kind.
     * @param {Wait["kind"]} kind
     */
    find(kind: Wait["kind"]): string | undefined;
    /**
     * Finishes the operations that an entry concerns. The code that waits for them becomes ready.
     * @param {Fields} entry
     */
    apply(entry: Fields): void;
    /**
     * Validates an entry's data. take returns the value for the code, and records what a replay needs.
     * @param {import("../values/validators.js").Validator | undefined} validator
     * @param {Fields} entry
     * @param {string} reader An operation's ID, or "start".
     */
    read(validator: import("../values/validators.js").Validator | undefined, entry: Fields, reader: string): {
        value: any;
        take: () => any;
    };
    /**
     * Describes a failure that the code has not seen: a gather keeps it back, or nothing has awaited it yet. Only the
     * summary is published.
     */
    pendingFailure(): {
        text: string;
        summary: string;
    } | undefined;
    /** @param {string} id */
    close(id: string): Operation;
    /** @param {string} id */
    get(id: string): Open;
    #private;
}
export type Wait = {
    kind: "call" | "run" | "ask" | "sleep" | "receive" | "select" | "message" | "device" | "release" | "resume" | "turn";
    name: string;
    /**
     * Validates the result.
     */
    validator?: import("../values/validators.js").Validator<any> | undefined;
    compensation?: boolean | undefined;
    /**
     * Only for a receive or a message.
     */
    match?: ((value: any) => unknown) | undefined;
    /**
     * Only for a message.
     */
    withTopic?: boolean | undefined;
    /**
     * Only for a device: the number of the hold.
     */
    hold?: number | undefined;
    /**
     * The function of a run.
     */
    fn?: import("../agents/tool.js").AnyFunction | undefined;
    /**
     * The arguments of a run.
     */
    args?: unknown[] | undefined;
    /**
     * The operation is a run with the option retry.
     */
    retried?: boolean | undefined;
    /**
     * The tool and the arguments of a call.
     */
    call?: Fields | undefined;
    /**
     * Returns the operation that includes a call's retries.
     */
    whole?: (() => Operation) | undefined;
    /**
     * Why the tool could not perform a call any more, or no message could arrive.
     */
    stranded?: Stuck | undefined;
    /**
     * Only for an ask: the agent and the run to cancel with this one.
     */
    child?: Fields | undefined;
    detach?: boolean | undefined;
    /**
     * It usually ends within seconds.
     */
    brief?: boolean | undefined;
    /**
     * Each attempt of a run's job needs a place in it.
     */
    limit?: import("./semaphore.js").Semaphore | undefined;
    /**
     * Once it has an error, the operation does not start.
     */
    stop?: {
        error?: Error;
        poll(): Error | undefined;
    } | undefined;
};
/**
 * An operation that waits for an entry.
 */
export type Open = Wait & {
    label: string;
    operation: Operation;
    timer?: boolean;
    abandoned?: boolean;
    cancelling?: boolean;
    block?: import("./cleanup.js").Block;
    withdrawal?: Error;
    receive?: import("./runtime/races.js").Candidate;
    stored?: Fields;
};
import { Inputs } from "./inputs.js";
import { Takes } from "./takes.js";
import { Cleanup } from "./cleanup.js";
import { Follows } from "./follow.js";
import { Children } from "./children.js";
import { Branches } from "./branches.js";
import { Gathers } from "./gathers.js";
import { Fingerprints } from "./edits/fingerprints.js";
import { Signatures } from "./edits/signatures.js";
import { Races } from "./runtime/races.js";
import type { Fields } from "../base/json.js";
import { Cancelled } from "../base/errors.js";
import { Operation } from "./scheduler.js";
import { Failure } from "../base/errors.js";
import { Stuck } from "../base/errors.js";
