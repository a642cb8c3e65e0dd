// The broker behind a Sim: retained messages, the queue of a stopped node, and the runs that get each message.

import { overlap } from "../base/topics.js";
import { PLACEHOLDER } from "./refusals.js";

/** @import { Subscription } from "../agents/subscription.js" */
/** @import * as json from "../base/json.js" */

/**
 * state says that a rule with retained: true has matched.
 * @typedef {{ agent: string, run: string, message: json.Fields, state: boolean, mode?: string }} Delivery
 */

export class Broker {
  /** @type {Subscription[]} The subscriptions of the last connection. */
  #rules = [];
  /** @type {Map<string, json.Fields>} */
  #retained = new Map();
  /** @type {json.Fields[]} */
  #queue = [];

  /**
   * Returns the message. An empty retained message clears its topic.
   * @param {string} topic
   * @param {Uint8Array} payload
   * @param {boolean} retain
   * @returns {json.Fields}
   */
  publish(topic, payload, retain) {
    const message = { topic, retained: false, payload };
    if (retain && payload.length === 0) this.#retained.delete(topic);
    else if (retain) this.#retained.set(topic, { ...message, retained: true });
    return message;
  }

  /** @param {json.Fields} message */
  route(message) {
    return deliveries(this.#matching(message.topic), message);
  }

  /** @param {json.Fields} message */
  enqueue(message) {
    if (this.#matching(message.topic).length > 0) this.#queue.push(message);
  }

  /**
   * Resumes the session with these rules. It returns the queued messages, followed by the retained ones.
   * @param {Subscription[]} rules
   */
  connect(rules) {
    this.#rules = rules;
    const all = this.#queue.splice(0).flatMap((message) => this.route(message));

    for (const [topic, message] of this.#retained) {
      const matching = this.#matching(topic);
      const selected = matching.filter((rule) => rule.retained);
      for (const delivery of deliveries(selected, message)) {
        if (matching.some((rule) => rule.agent === delivery.agent && !selected.includes(rule))) {
          delivery.message.filters = selected.filter(({ agent }) => agent === delivery.agent).map((rule) => rule.filter);
        }
        all.push(delivery);
      }
    }
    return all;
  }

  /** @param {string | undefined} agent */
  feeds(agent) {
    return this.#rules.some((rule) => rule.agent === agent);
  }

  /**
   * Returns the maximum age of an agent's inputs from a topic, and whether only the latest counts.
   * @param {string} agent
   * @param {string} topic
   */
  skipRules(agent, topic) {
    const matching = this.#matching(topic).filter((rule) => rule.agent === agent && rule.mode !== "listen");
    const rules = matching.filter((rule) => rule.filter === matching[0].filter);
    return {
      maxAge: Math.min(...rules.map((rule) => rule.max_age_ms ?? Infinity)),
      latest: rules.some((rule) => rule.latest),
    };
  }

  /** @param {string} topic */
  #matching(topic) {
    return this.#rules.filter((rule) => overlap(rule.filter, topic));
  }
}

/**
 * Returns one delivery for each run that the rules name, and for each mode of a workflow.
 * @param {Subscription[]} rules
 * @param {json.Fields} message
 */
function deliveries(rules, message) {
  const levels = message.topic.split("/");
  /** @type {Map<string, Delivery>} */
  const byRun = new Map();
  for (const { agent, run: template = agent, mode, retained = false } of rules) {
    const run = template.replace(PLACEHOLDER, (_, n, rest) => (rest ? levels.slice(n).join("/") : levels[n]));
    const key = `${agent} ${mode ?? run}`;
    byRun.set(key, { agent, run, mode, message: { ...message }, state: byRun.get(key)?.state ?? retained });
  }
  return [...byRun.values()];
}
