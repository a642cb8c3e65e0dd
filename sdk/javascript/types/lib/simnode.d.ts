/** @import { Program } from "./program.js" */
export const NODE: "sim";
/**
 * Only a message has a topic. A timer or a tick arrives when it is due, even at a stopped node. followsForwarded says
 * that its agent, or the one whose command caused it, has a subscription.
 * @typedef {{ agent: string, run: string, fields: json.Fields, topic?: string, arrived?: number, expires?: number,
 *   gone?: boolean, followsForwarded?: boolean }} Input
 */
/** @typedef {{ run: Run, fields: json.Fields, key: string, status: string }} SimCall */
export class Run {
    /**
     * @param {string} node
     * @param {string} name
     * @param {string} agent
     */
    constructor(node: string, name: string, agent: string);
    /** @type {any} */
    state: any;
    step: number;
    /** @type {"idle" | "paused" | "done" | "failed"} */
    status: "idle" | "paused" | "done" | "failed";
    error: string;
    /** The deployed code cannot load the state. */
    broken: boolean;
    continues: boolean;
    cancellable: boolean;
    /** @type {json.Fields | undefined} */
    cancellation: json.Fields | undefined;
    /** @type {Input[]} */
    inbox: Input[];
    /** @type {Map<string, Input[]>} By their IDs. */
    commands: Map<string, Input[]>;
    /** @type {SimCall[]} Unfinished. */
    calls: SimCall[];
    /** @type {import("./tool.js").AnyFunction | undefined} Stands in for an agent that no app declares. */
    fake: import("./tool.js").AnyFunction | undefined;
    node: string;
    name: string;
    agent: string;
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
export class SimNode {
    /**
     * @param {import("./sim.js").Sim} sim Gets the calls, events, messages and dead letters.
     * @param {Program} program
     * @param {Map<string, import("./tool.js").AnyFunction>} fakes
     * @param {number} now
     */
    constructor(sim: import("./sim.js").Sim, program: Program, fakes: Map<string, import("./tool.js").AnyFunction>, now: number);
    /** @type {Map<string, Run>} By RUN@NODE. */
    runs: Map<string, Run>;
    /** @type {string[]} Why runs have paused. */
    failures: string[];
    /** @type {number | undefined} When the node stopped. */
    stopped: number | undefined;
    /** Some overdue timers still wait. */
    starting: boolean;
    now: number;
    program: Program;
    /** @param {Program} program */
    deploy(program: Program): void;
    get hasWork(): boolean;
    /**
     * Connects to the broker.
     * @param {number} [downtime] Given if the node has just started.
     */
    catchUp(downtime?: number): void;
    /** @param {string} agent */
    checkAgent(agent: string): void;
    /**
     * Fires the next timer that is due by a time, and reports whether there was one.
     * @param {number} end
     */
    fireTimer(end: number): boolean;
    /**
     * @param {string} topic
     * @param {unknown} payload
     */
    publish(topic: string, payload: unknown, retain?: boolean, qos?: number): void;
    /** @param {Input} input */
    arrive(input: Input, beforeTimers?: boolean): void;
    /** @param {Run} run */
    wake(run: Run): void;
    /** Takes steps and performs calls until nothing more is due. */
    settle(): Promise<void>;
    /**
     * @param {SimCall} call
     * @param {string} status
     * @param {unknown} result
     * @param {string} error
     */
    finish(call: SimCall, status: string, result: unknown, error: string): void;
    #private;
}
/**
 * Only a message has a topic. A timer or a tick arrives when it is due, even at a stopped node. followsForwarded says
 * that its agent, or the one whose command caused it, has a subscription.
 */
export type Input = {
    agent: string;
    run: string;
    fields: json.Fields;
    topic?: string;
    arrived?: number;
    expires?: number;
    gone?: boolean;
    followsForwarded?: boolean;
};
export type SimCall = {
    run: Run;
    fields: json.Fields;
    key: string;
    status: string;
};
import * as json from "./json.js";
import type { Program } from "./program.js";
