// The runs of a Sim, with their queues.

import { runName } from "../base/names.js";

/** @import { Fields } from "../base/json.js" */

export const NODE = "sim";
export const MAX_ATTEMPTS = 5;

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
export function keyOf({ agent, run }) {
  return `${runName(run)}@${agent.split("@")[1] ?? NODE}`;
}

export class Run {
  /** @type {string | undefined} The text from which the name was derived. */
  original;
  /** @type {any} */
  state = null;
  step = 0;
  /** @type {"idle" | "paused" | "done" | "failed"} */
  status = "idle";
  error = "";
  /** The deployed code cannot take the next step. */
  broken = false;
  /** The consecutive steps that have asked for another. */
  continues = 0;
  /** It takes inputs, and its step without input waits until it is woken. */
  deferred = false;
  woken = false;
  cancellable = false;
  /** @type {Fields | undefined} */
  cancellation;
  /** @type {Input[]} */
  inbox = [];
  /** @type {Map<string, Input[]>} Keyed by their IDs. */
  commands = new Map();
  /** @type {SimCall[]} Unfinished. */
  calls = [];
  /** @type {import("../agents/tool.js").AnyFunction | undefined} Stands in for an agent that no app declares. */
  fake;

  /**
   * @param {string} node
   * @param {string} name
   * @param {string} agent
   */
  constructor(node, name, agent) {
    this.node = node;
    this.name = name;
    this.agent = agent;
  }

  /** The name in a Sim's lists and errors. */
  get label() {
    return this.original ?? this.name;
  }

  get ended() {
    return this.status === "done" || this.status === "failed";
  }

  /** @returns {Fields | undefined} The sender of the question that has started a workflow. */
  get asker() {
    const entries = this.cancellable ? [...(this.state.journal ?? []), this.state.next] : [];
    return entries.find((entry) => entry?.asker)?.asker;
  }

  /**
   * Returns the place of the first overdue timer that a message or a command passes. Neither passes its own kind.
   * @param {Input} input
   */
  catchUpPosition({ topic }) {
    let position = this.inbox.length;
    for (let i = position - 1; i >= 0; i--) {
      const old = this.inbox[i];
      if (old.fields.source === "timer") {
        if (!old.gone && (topic || this.awaitsForwarded(old))) position = i;
      } else if (topic ? old.topic : old.fields.from) {
        break;
      }
    }
    return position;
  }

  /**
   * Reports whether an input is a timer that waits, after a start, for handlers to pass queued messages on.
   * @param {Input} input
   */
  awaitsForwarded({ fields, gone, followsForwarded }) {
    /** @type {string[]} */
    const waits = (this.cancellable && this.state.waiting) || [];
    const receives = waits.some((wait) => /^(receive|select) /.test(wait));
    return !gone && fields.source === "timer" && (followsForwarded || receives);
  }
}
