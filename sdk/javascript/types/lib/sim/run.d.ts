/**
 * Only a message has a topic. A timer or a tick arrives when it is due, even at a stopped node. followsForwarded says
 * that its agent, or the one whose command caused it, has a subscription. A command and a call's result have a sender.
 * @typedef {{ agent: string, run: string, fields: Fields, topic?: string, arrived?: number, expires?: number,
 *   gone?: boolean, followsForwarded?: boolean, sender?: Run }} Input
 */
/**
 * @typedef {object} SimCall
 * @property {Run} run
 * @property {Fields} fields
 * @property {string} key
 * @property {string} status awaiting_approval, pending, backoff, uncertain or done
 * @property {number} attempts Since it was created or released.
 * @property {string} [unknown] The error of the last attempt whose outcome is unknown.
 */
/**
 * Returns the receiver of an input as RUN@NODE.
 * @param {Input} input
 */
export function keyOf({ agent, run }: Input): string;
/** @import { Fields } from "../base/json.js" */
export const NODE: "sim";
export const MAX_ATTEMPTS: 5;
export class Run {
    /**
     * @param {string} node
     * @param {string} name
     * @param {string} agent
     */
    constructor(node: string, name: string, agent: string);
    /** @type {string | undefined} The text from which the name was derived. */
    original: string | undefined;
    /** @type {any} */
    state: any;
    step: number;
    /** @type {"idle" | "paused" | "done" | "failed"} */
    status: "idle" | "paused" | "done" | "failed";
    error: string;
    /** The deployed code cannot take the next step. */
    broken: boolean;
    /** The consecutive steps that have asked for another. */
    continues: number;
    /** It takes inputs, and its step without input waits until it is woken. */
    deferred: boolean;
    woken: boolean;
    cancellable: boolean;
    /** @type {Fields | undefined} */
    cancellation: Fields | undefined;
    /** @type {Input[]} */
    inbox: Input[];
    /** @type {Map<string, Input[]>} Keyed by their IDs. */
    commands: Map<string, Input[]>;
    /** @type {SimCall[]} Unfinished. */
    calls: SimCall[];
    /** @type {import("../agents/tool.js").AnyFunction | undefined} Stands in for an agent that no app declares. */
    fake: import("../agents/tool.js").AnyFunction | undefined;
    node: string;
    name: string;
    agent: string;
    /** The name in a Sim's lists and errors. */
    get label(): string;
    get ended(): boolean;
    /** @returns {Fields | undefined} The sender of the question that has started a workflow. */
    get asker(): Fields | undefined;
    /**
     * Returns the place of the first overdue timer that a message or a command passes. Neither passes its own kind.
     * @param {Input} input
     */
    catchUpPosition({ topic }: Input): number;
    /**
     * Reports whether an input is a timer that waits, after a start, for handlers to pass queued messages on.
     * @param {Input} input
     */
    awaitsForwarded({ fields, gone, followsForwarded }: Input): boolean;
}
/**
 * Only a message has a topic. A timer or a tick arrives when it is due, even at a stopped node. followsForwarded says
 * that its agent, or the one whose command caused it, has a subscription. A command and a call's result have a sender.
 */
export type Input = {
    agent: string;
    run: string;
    fields: Fields;
    topic?: string;
    arrived?: number;
    expires?: number;
    gone?: boolean;
    followsForwarded?: boolean;
    sender?: Run;
};
export type SimCall = {
    run: Run;
    fields: Fields;
    key: string;
    /**
     * awaiting_approval, pending, backoff, uncertain or done
     */
    status: string;
    /**
     * Since it was created or released.
     */
    attempts: number;
    /**
     * The error of the last attempt whose outcome is unknown.
     */
    unknown?: string | undefined;
};
import type { Fields } from "../base/json.js";
