/**
 * An input that a receive has taken.
 * @typedef {object} Take
 * @property {Fields} entry
 * @property {Fields} during The entry that was being applied.
 * @property {Candidate} receive
 * @property {Trace[]} carriers The promises that it has settled.
 * @property {boolean} [won]
 * @property {boolean} [acted] The code that got it has called a tool, or sent, published or emitted something.
 * @property {Operation} [call] The latest such call.
 */
/**
 * A receive or a call, which may become part of a race.
 * @typedef {object} Candidate
 * @property {Operation} operation
 * @property {Member[]} branches The members that it is a part of.
 * @property {string[]} types The types that a receive takes.
 * @property {(entry: Fields) => boolean} [accepts]
 * @property {boolean} [outlasted] A timer has fired before the call's result.
 * @property {Candidate[]} [rivals] The parts of the other members of its races.
 */
export class Races {
    /**
     * @param {import("../scheduler.js").Scheduler} scheduler
     * @param {import("../journal.js").Journal} journal
     * @param {boolean} overlaps
     */
    constructor(scheduler: import("../scheduler.js").Scheduler, journal: import("../journal.js").Journal, overlaps: boolean);
    /** @type {Map<Trace, Member[]>} The members behind each result of Promise.all. */
    parts: Map<Trace, Member[]>;
    /** @type {Set<Member>} The losers that may hold an input. */
    losers: Set<Member>;
    /**
     * @param {Operation} operation
     * @param {string[]} types
     * @param {(entry: Fields) => boolean} accepts
     */
    addReceive(operation: Operation, types: string[], accepts: (entry: Fields) => boolean): Candidate;
    /**
     * Refuses a call if the workflow has only stopped waiting for an equal one, as a loop around a timeout does.
     * @param {Operation} operation
     * @param {string} key
     * @param {boolean} [idempotent] Such a tool may be polled, so only an unfinished call counts.
     */
    addCall(operation: Operation, key: string, idempotent?: boolean): void;
    /**
     * @param {Candidate} receive
     * @param {Fields} entry
     */
    took(receive: Candidate, entry: Fields): void;
    /**
     * Notes an effect of the running code. The branches of a race must not act on their inputs in the wrong order.
     * @param {Fields[]} unread
     */
    act(unread: Fields[]): void;
    /** Notes that a timer fires. */
    tick(): void;
    /**
     * Pauses if a loser holds an input that the workflow has asked for again. It is called when all code waits.
     * @param {boolean} restarting The function will ask for every input again.
     */
    check(restarting: boolean): void;
    /** Returns the inputs that the losers have taken, and that no other code has seen. */
    heldByLosers(): any[];
    /** @param {Operation} operation A receive that is awaited again after it has given its input back. */
    refuseDuplicate(operation: Operation): void;
    /**
     * Returns the members. A new one consists of the operations that were started between its beginning and the next's.
     * @param {import("./patches.js").Combinator} kind
     * @param {Promise<unknown>[]} promises
     * @param {unknown[]} values
     */
    enter(kind: import("./patches.js").Combinator, promises: Promise<unknown>[], values: unknown[]): Member[];
    /**
     * Reports whether an operation belongs to an unfinished loser of a race, for which nothing has waited since.
     * @param {Operation} operation
     */
    isIgnored({ trace, observed }: Operation): boolean;
    /**
     * Is like isIgnored, in a workflow whose functions overlap. The end of any other waits for its losers.
     * @param {Operation} operation
     */
    hasLost(operation: Operation): boolean;
    /** @param {Member} member */
    lose(member: Member): void;
    #private;
}
/**
 * An input that a receive has taken.
 */
export type Take = {
    entry: Fields;
    /**
     * The entry that was being applied.
     */
    during: Fields;
    receive: Candidate;
    /**
     * The promises that it has settled.
     */
    carriers: Trace[];
    won?: boolean | undefined;
    /**
     * The code that got it has called a tool, or sent, published or emitted something.
     */
    acted?: boolean | undefined;
    /**
     * The latest such call.
     */
    call?: Operation | undefined;
};
/**
 * A receive or a call, which may become part of a race.
 */
export type Candidate = {
    operation: Operation;
    /**
     * The members that it is a part of.
     */
    branches: Member[];
    /**
     * The types that a receive takes.
     */
    types: string[];
    accepts?: ((entry: Fields) => boolean) | undefined;
    /**
     * A timer has fired before the call's result.
     */
    outlasted?: boolean | undefined;
    /**
     * The parts of the other members of its races.
     */
    rivals?: Candidate[] | undefined;
};
import type { Trace } from "./causes.js";
import { Member } from "./combinators.js";
import { Operation } from "../scheduler.js";
import type { Fields } from "../../base/json.js";
