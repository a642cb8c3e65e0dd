/**
 * Returns the sender of an input if it waits for an answer.
 * @param {json.Fields} input
 * @returns {json.Fields | undefined}
 */
export function askerOf(input: json.Fields): json.Fields | undefined;
/**
 * @param {string} agent
 * @param {string} run
 * @param {string} type
 * @param {unknown} data
 * @param {Reply} reply
 * @returns {json.Fields}
 */
export function command(agent: string, run: string, type: string, data: unknown, reply: Reply): json.Fields;
/**
 * A string or a Uint8Array is sent as it is, and any other payload as JSON.
 * @param {string} topic
 * @param {unknown} payload
 * @returns {json.Fields}
 */
export function messageOf(topic: string, payload: unknown): json.Fields;
/** @typedef {{ agent: string, type?: string }} Receiver An answer has no type. */
export const ASK_PREFIX: "ask:";
export const ANSWER: "reply";
export const FAILED_ANSWER: "reply.failure";
export const CANCEL_ASK: "postrider.ask.cancel";
export const CANCEL_ANSWER: "reply.cancel";
/** Collects the fields of one step's reply. While it is disabled, it discards them. */
export class Reply {
    constructor(rules?: ValueRules);
    /** @type {json.Fields} */
    fields: json.Fields;
    enabled: boolean;
    /** The number of effects that the node accepts. */
    limit: number;
    rules: ValueRules;
    /**
     * Returns the data and the types of a command.
     * @param {unknown} value
     * @param {Receiver} receiver
     * @returns {{ data: unknown, types?: json.Fields }}
     */
    pack(value: unknown, receiver: Receiver): {
        data: unknown;
        types?: json.Fields;
    };
    clear(): void;
    /**
     * Stops a loop at the node's limits. The reply then stays beyond them, so catching the error hides nothing.
     * @param {string} field
     * @param {unknown} item
     */
    add(field: string, item: unknown): void;
    /**
     * @param {string} type
     * @param {unknown} data
     */
    emit(type: string, data: unknown): void;
    /**
     * Cancels a command, also one of this reply: the node applies cancellations before commands.
     * @param {string} id
     */
    cancel(id: string): void;
    /** Returns the fields of emit, publish and send. Unlike the others, they leave nothing to wait for. */
    sent(): json.Fields;
    /**
     * @param {json.Fields | undefined} asker
     * @param {string} type
     * @param {unknown} data
     * @param {json.Fields} [types]
     */
    answer(asker: json.Fields | undefined, type: string, data: unknown, types?: json.Fields): void;
    #private;
}
/**
 * An item for a field of the reply. A workflow also records the action and its arguments in its journal.
 * @typedef {{ field: string, item: json.Fields, action?: string, args?: unknown }} Effect
 */
/**
 * The step behind a ctx.
 * @typedef {object} Backend
 * @property {Reply} reply
 * @property {() => string} now
 * @property {(build: () => Effect) => void} act
 * @property {(release: () => Effect, lock: boolean) => void} [noteHold] Only in a workflow, as are the next two.
 * @property {(run: string) => void} [noteRelease]
 * @property {(build: () => [question: json.Fields, timeout?: time.Duration | Date]) => Promise<any>} [follow]
 */
/** @type {(ctx: Effects) => Backend} Gives the SDK's other modules access without a public member of ctx. */
export let backendOf: (ctx: Effects) => Backend;
/** What a step can do. The node commits the effects together with the state, and then carries them out. */
export class Effects {
    /**
     * @param {json.Fields} request
     * @param {Backend} step
     */
    constructor(request: json.Fields, step: Backend);
    /** @readonly @type {string} */
    readonly tenant: string;
    /** @readonly @type {string} */
    readonly agent: string;
    /** @readonly @type {string} */
    readonly runName: string;
    /** @readonly @type {string} The text from which the run's name was derived, such as "Living Room", or else that name. */
    readonly originalName: string;
    /** The time of the step that runs this line first. Unlike the clock, it is the same in a replay, and virtual in a Sim. */
    get now(): Date;
    /**
     * Publishes an event for consumers.
     * @param {string} type
     * @param {unknown} [data]
     * @param {{ subject?: string }} [options]
     */
    emit(type: string, data?: unknown, options?: {
        subject?: string;
    }): void;
    /**
     * Publishes an MQTT message. A string or a Uint8Array is sent as it is, and any other payload as JSON.
     * @param {string} topic
     * @param {unknown} payload
     * @param {{ retain?: boolean, expiresIn?: time.Duration, uplink?: boolean }} [options]
     */
    publish(topic: string, payload: unknown, options?: {
        retain?: boolean;
        expiresIn?: time.Duration;
        uplink?: boolean;
    }): void;
    /**
     * Sends an input to a run of an agent, which is NAME or NAME@NODE. It does not wait for an answer.
     * @param {string} agent
     * @param {string} run
     * @param {string} type
     * @param {unknown} [data]
     * @param {{ delay?: time.Duration | Date, expiresIn?: time.Duration }} [options]
     */
    send(agent: string, run: string, type: string, data?: unknown, options?: {
        delay?: time.Duration | Date;
        expiresIn?: time.Duration;
    }): void;
    #private;
}
/**
 * An answer has no type.
 */
export type Receiver = {
    agent: string;
    type?: string;
};
/**
 * An item for a field of the reply. A workflow also records the action and its arguments in its journal.
 */
export type Effect = {
    field: string;
    item: json.Fields;
    action?: string;
    args?: unknown;
};
/**
 * The step behind a ctx.
 */
export type Backend = {
    reply: Reply;
    now: () => string;
    act: (build: () => Effect) => void;
    /**
     * Only in a workflow, as are the next two.
     */
    noteHold?: ((release: () => Effect, lock: boolean) => void) | undefined;
    noteRelease?: ((run: string) => void) | undefined;
    follow?: ((build: () => [question: json.Fields, timeout?: time.Duration | Date]) => Promise<any>) | undefined;
};
import * as json from "../base/json.js";
import { ValueRules } from "./rules.js";
import * as time from "../base/time.js";
