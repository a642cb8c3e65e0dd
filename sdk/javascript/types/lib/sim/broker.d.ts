/** @import { Subscription } from "../agents/subscription.js" */
/** @import * as json from "../base/json.js" */
/**
 * state says that a rule with retained: true has matched.
 * @typedef {{ agent: string, run: string, message: json.Fields, state: boolean, mode?: string }} Delivery
 */
export class Broker {
    /**
     * Returns the message. An empty retained message clears its topic.
     * @param {string} topic
     * @param {Uint8Array} payload
     * @param {boolean} retain
     * @returns {json.Fields}
     */
    publish(topic: string, payload: Uint8Array, retain: boolean): json.Fields;
    /** @param {json.Fields} message */
    route(message: json.Fields): Delivery[];
    /** @param {json.Fields} message */
    enqueue(message: json.Fields): void;
    /**
     * Resumes the session with these rules. It returns the queued messages, followed by the retained ones.
     * @param {Subscription[]} rules
     */
    connect(rules: Subscription[]): Delivery[];
    /** @param {string | undefined} agent */
    feeds(agent: string | undefined): boolean;
    /**
     * Returns the maximum age of an agent's inputs from a topic, and whether only the latest counts.
     * @param {string} agent
     * @param {string} topic
     */
    skipRules(agent: string, topic: string): {
        maxAge: number;
        latest: boolean;
    };
    #private;
}
/**
 * state says that a rule with retained: true has matched.
 */
export type Delivery = {
    agent: string;
    run: string;
    message: json.Fields;
    state: boolean;
    mode?: string;
};
import type * as json from "../base/json.js";
import type { Subscription } from "../agents/subscription.js";
