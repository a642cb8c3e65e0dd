// Follows an input from the wait that has taken it to the code that reads it.
//
// An input is unread again if the gather or the Promise.all around its wait fails, or if the workflow restarts. inputs.js
// does the same for the loser of a race. Any other input, message or answer that no code has read is reported at the end.

import { Operation } from "./scheduler.js";

/** @import { Fields } from "../base/json.js" */
/** @import { Execution } from "./execution.js" */

/**
 * @typedef {object} Take
 * @property {Fields} entry
 * @property {string} name The type of an input, or else the operation that has got a message or an answer.
 * @property {Operation} wait
 */

export class Takes {
  /** @type {Map<Operation, Take[]>} By the operation whose value has them. */
  #held = new Map();
  #execution;

  /** @param {Execution} execution */
  constructor(execution) {
    this.#execution = execution;
  }

  /**
   * @param {Operation} wait
   * @param {Fields} entry
   * @param {string} name
   */
  add(wait, entry, name) {
    this.#held.set(wait, [{ entry, name, wait }]);
  }

  /** @param {Operation} wait Its input is unread again. */
  forget(wait) {
    this.#held.delete(wait);
  }

  /**
   * Follows a gather that has succeeded.
   * @param {Operation} gather
   * @param {unknown[]} members
   * @param {unknown[]} values
   */
  passOn(gather, members, values) {
    const takes = members.flatMap((member, i) => this.#remove(member, values[i]));
    if (takes.length > 0) this.#held.set(gather, takes);
  }

  /**
   * Follows a member whose result the code does not get, because another has failed.
   * @param {unknown} member
   * @param {unknown} value
   */
  giveBack(member, value) {
    const { inputs, journal, scheduler } = this.#execution;
    for (const take of this.#remove(member, value)) {
      const { entry, wait } = take;
      if (entry.kind === "input" && journal.adopt(`unread ${entry.step}`)) {
        const trace = member instanceof Promise ? scheduler.flow.trace(member) : Object(member).trace;
        inputs.giveBack(entry, wait, member === wait ? undefined : trace);
      } else if (member instanceof Operation) {
        member.waiters = 0;
        this.#held.set(member, [...(this.#held.get(member) ?? []), take]);
      }
    }
  }

  /**
   * Removes the takes of a member that only its gather has awaited. A function counts if it has just returned the input.
   * @param {unknown} member
   * @param {unknown} value
   */
  #remove(member, value) {
    let holder = member;
    if (member instanceof Promise) {
      const { take } = this.#execution.scheduler.flow.trace(member);
      const isInput = value != null && take?.receive.operation.value === value;
      holder = isInput && !take?.acted ? take?.receive.operation : undefined;
    }
    if (!(holder instanceof Operation) || holder.waiters > 1) return [];

    const takes = this.#held.get(holder) ?? [];
    this.#held.delete(holder);
    return takes;
  }

  /**
   * Reports what the workflow leaves unread. A restart keeps the inputs.
   * @param {boolean} restarts
   */
  end(restarts) {
    const { inputs, races } = this.#execution;
    const { seen = [], unseen = [] } = Object.groupBy(this.#held, ([{ waiters }]) => (waiters > 0 ? "seen" : "unseen"));
    const names = new Map(unseen.flatMap(([, takes]) => takes).map(({ entry, name }) => [entry, name]));
    for (const { entry } of seen.flatMap(([, takes]) => takes)) names.delete(entry); // several waits may take one message
    for (const entry of races.heldByLosers()) names.set(entry, entry.type);

    for (const entry of names.keys()) {
      if (entry.kind !== "input") continue;
      inputs.restore(entry);
      names.delete(entry);
    }

    const counts = new Map(restarts ? [] : Object.entries(inputs.countUnread()));
    for (const name of names.values()) counts.set(name, (counts.get(name) ?? 0) + 1);
    if (counts.size > 0) this.#execution.warn("workflow.unread", Object.fromEntries(counts));
  }
}
