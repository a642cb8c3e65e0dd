// Gives a workflow's inputs to its receive and select operations.

import { Refused, Stuck, shorten } from "../base/errors.js";
import { Changed, Invalid } from "../values/validators.js";

/** @import { Fields } from "../base/json.js" */
/** @import { Execution, Open } from "./execution.js" */
/** @import { Trace } from "./runtime/causes.js" */
/** @import { Operation } from "./scheduler.js" */

export class Inputs {
  /** @type {Fields[]} */
  unread = [];
  /** @type {Map<Fields, () => boolean>} Tells whether the code has awaited a promise that has given an input back. */
  #readSince = new Map();
  #execution;

  /** @param {Execution} execution */
  constructor(execution) {
    this.#execution = execution;
  }

  /**
   * Lets a new operation take an input of these types.
   * @param {string} id
   * @param {string[]} types
   */
  listen(id, types) {
    const waiting = this.#execution.get(id);
    const accepts = (/** @type {Fields} */ entry) => types.includes(entry.type) && this.#suits(waiting, entry);
    waiting.receive = this.#execution.races.addReceive(waiting.operation, types, accepts);
    this.#takeUnread(id);
  }

  countUnread() {
    this.#markReadSince();
    const counts = new Map();
    for (const { type } of this.unread) counts.set(type, (counts.get(type) ?? 0) + 1);
    return /** @type {Fields} */ (Object.fromEntries(counts));
  }

  /**
   * Gives a new receive the oldest input that suits it. It is too late to make an invalid one a dead letter.
   * @param {string} id
   */
  #takeUnread(id) {
    const waiting = this.#execution.get(id);
    waiting.operation.onAbandon = () => this.#abandon(id, waiting);
    this.#markReadSince();

    for (const entry of this.unread.filter(({ type }) => waiting.receive?.types.includes(type))) {
      try {
        if (this.#offer(id, entry)) return;
      } catch (error) {
        if (!(error instanceof Invalid)) throw error;
        if (error instanceof Changed) throw this.rejection(error);
        this.#markRead(entry);
        this.#execution.record(`skip ${entry.step}`);
        this.#execution.warn("workflow.input_rejected", { type: entry.type, error: shorten(`invalid input: ${error.message}`) });
      }
    }
  }

  /**
   * A receive that has lost a race takes no input, which nobody would see, until the workflow waits for it again.
   * @param {string} id
   * @param {Open} waiting
   */
  #abandon(id, waiting) {
    const { operation } = waiting;
    waiting.abandoned = true;
    if (!waiting.timer) this.#execution.open.delete(id);

    operation.onWait = () => {
      if (operation.done) return;
      if (this.#execution.stopOf(waiting) !== undefined) return operation.reject(this.#execution.refusal());
      waiting.abandoned = false;
      this.#execution.open.set(id, waiting);
      this.#takeUnread(id);
    };
  }

  /**
   * Makes an input unread again, because the receive that took it has lost a race, or its gather has failed.
   * @param {Fields} entry
   * @param {Operation} operation
   * @param {Trace} [carrier] A promise that has passed the input on, and that the code may still await.
   */
  giveBack(entry, operation, carrier) {
    const { scheduler, takes } = this.#execution;
    const { clock } = scheduler.flow;
    if (carrier) this.#readSince.set(entry, () => carrier.isReadAfter(clock));

    takes.forget(operation);
    this.restore(entry);
    operation.onWait = () => {
      if (!this.unread.includes(entry)) {
        operation.onAbandon = undefined;
        this.#execution.races.refuseDuplicate(operation);
      }
      this.#markRead(entry);
    };
    for (const id of this.#receivers(entry)) this.#takeUnread(id);
  }

  /** @param {Fields} entry */
  restore(entry) {
    if (this.unread.includes(entry)) return;
    this.unread.splice(this.unread.findLastIndex(({ step }) => step < entry.step) + 1, 0, entry);
  }

  #markReadSince() {
    for (const [entry, isRead] of this.#readSince) if (isRead()) this.#markRead(entry);
  }

  /** @param {Fields} entry */
  #receivers({ type }) {
    const ids = [];
    for (const [id, w] of this.#execution.open) if (w.receive?.types.includes(type) && !w.abandoned) ids.push(id);
    return ids;
  }

  /**
   * Puts the receives of branches that have lost a race last, because the workflow would not see what they take.
   * @param {string[]} ids
   */
  #awaitedFirst(ids) {
    const rank = (/** @type {string} */ id) => Number(this.#execution.get(id).receive?.branches.some((b) => b.ignored));
    const sorted = [...ids].sort((a, b) => rank(a) - rank(b));
    return sorted.some((id, i) => id !== ids[i]) && this.#execution.journal.adopt("pass") ? sorted : ids;
  }

  /** @param {Fields} entry */
  deliver(entry) {
    this.unread.push(entry);
    const receivers = this.#awaitedFirst(this.#receivers(entry));
    const errors = [];
    for (const id of receivers) {
      try {
        if (this.#offer(id, entry)) return;
      } catch (error) {
        if (!(error instanceof Invalid)) throw error;
        errors.push(error);
      }
    }

    const changed = errors.find((error) => error instanceof Changed);
    if (changed) throw this.rejection(changed);
    if (errors.length > 0 && errors.length === receivers.length) throw this.rejection(errors[0]);
  }

  /**
   * @param {string} id
   * @param {Fields} entry
   */
  #offer(id, entry) {
    const { kind, validator, match, operation, receive } = this.#execution.get(id);
    const { value, take } = this.#execution.read(validator, entry, id);
    const matches = match === undefined || match(value);
    if (typeof Object(matches).then === "function") throw new TypeError("the match of ctx.receive must not be async");
    if (!matches) return false;

    const data = take();
    this.#markRead(entry);
    this.#execution.record(`take ${entry.step}`); // or changed code could silently take another input
    this.#execution.takes.add(operation, entry, entry.type);
    operation.onAbandon = () => this.giveBack(entry, operation);
    this.#execution.close(id).resolve(kind === "select" ? { type: entry.type, data } : data);
    if (receive) this.#execution.races.took(receive, entry);
    return true;
  }

  /** @param {Fields} entry */
  #markRead(entry) {
    const index = this.unread.indexOf(entry);
    if (index >= 0) this.unread.splice(index, 1);
    this.#readSince.delete(entry);
  }

  /**
   * Changed is a bug in the app, so the input waits for the fix.
   * @param {Invalid} error
   */
  rejection(error) {
    const { message } = error;
    if (error instanceof Changed) return new Stuck(`${this.#execution.scheduler.waitingAt()}: ${message}`);
    if (this.#execution.journal.live) return new Refused(`invalid input: ${message}`);
    return this.#execution.journal.mismatch(this.#execution.scheduler.waitingAt(), `refuses the input (${message})`);
  }

  /**
   * @param {Open} waiting
   * @param {Fields} entry
   */
  #suits({ validator, match }, entry) {
    try {
      const { value } = this.#execution.read(validator, entry, "");
      return match === undefined || Boolean(match(value));
    } catch {
      return false;
    }
  }
}
