// The operations of a workflow, rebuilt in each step by applying the journal's entries to its code.

import { decodeEntry } from "./defaults.js";
import { ASK_PREFIX } from "./effects.js";
import { Cancelled, Failure, Refused, Stuck, Timeout, Uncertain, log } from "./errors.js";
import { restore } from "./failure.js";
import { Operation } from "./scheduler.js";
import { Invalid } from "./validate.js";

/** @import { Fields } from "./json.js" */

export const TIMER = "workflow.timer";

const MAX_REFUSALS = 10_000;

/** How the node's error starts if a tool outside the app has acted, but its result is too large or unreadable. */
const PERFORMED = /^(the tool ran|the call was performed), but /;

/**
 * @typedef {object} Wait
 * @property {"call" | "run" | "ask" | "sleep" | "receive" | "resume"} kind
 * @property {string} name
 * @property {import("./validate.js").Validator} [validator] Of the result.
 * @property {boolean} [compensation]
 * @property {(value: any) => unknown} [match] Of a receive.
 * @property {() => unknown} [fn] Of a run.
 */

/**
 * An operation that waits for an entry.
 * @typedef {Wait & { label: string, operation: Operation, hasTimer: boolean, abandoned: boolean }} Open
 */

export class Execution {
  /** @type {Map<string, Open>} */
  open = new Map();
  /** @type {Fields[]} */
  unread = [];
  /** @type {string | undefined} Why new operations throw Cancelled. */
  stopped;
  compensating = false;
  /** @type {{ name: string, perform: () => Operation | undefined }[]} A command or a message has no operation. */
  compensations = [];

  /** @type {{ name: string, operation: Operation }[]} What the end of the workflow waits for. */
  #work = [];
  /** @type {{ label: string, operation: Operation }[]} Each sleep and receive, which is useless without await. */
  #waits = [];
  /** @type {{ label: string, operation: Operation }[]} What branches were waiting for when the workflow ended. */
  #cutOff = [];
  #refusals = 0;
  /** @type {string | undefined} The line that has published or sent something after a Cancelled. */
  #actedAt;

  /**
   * @param {import("./journal.js").Journal} journal
   * @param {import("./effects.js").Reply} reply
   * @param {import("./scheduler.js").Scheduler} scheduler
   */
  constructor(journal, reply, scheduler) {
    this.journal = journal;
    this.reply = reply;
    this.scheduler = scheduler;
  }

  /**
   * Records an operation, or compares it with the journal. It returns undefined if the workflow has halted.
   * @param {string} operation
   * @param {() => string | undefined} [where]
   */
  record(operation, where) {
    const { journal, scheduler } = this;
    if (scheduler.halted) return undefined;

    const id = journal.record(operation);
    if (id === undefined) scheduler.halt(journal.mismatch(where?.() ?? scheduler.caller(), `does "${operation}"`));
    return id;
  }

  /**
   * Records a message or a command.
   * @param {string} action
   */
  act(action) {
    this.record(action);
    if (this.journal.live && this.scheduler.cancellation()) this.#actedAt ??= this.scheduler.caller();
  }

  /** The code goes on. If it has acted since a Cancelled, it did so in a catch block, and not in a finally block. */
  checkSwallowed() {
    if (this.#actedAt === undefined || !this.scheduler.cancellation()) return;
    this.scheduler.halt(new Stuck(`the code before ${this.#actedAt} catches Cancelled; throw it again`));
  }

  /** Returns the error for an operation after the workflow has stopped. */
  refusal() {
    this.checkSwallowed();
    if (++this.#refusals > MAX_REFUSALS) {
      this.scheduler.halt(new Stuck(`the loop at ${this.scheduler.caller()} catches Cancelled; catch only Failure`));
    }
    return new Cancelled(this.stopped);
  }

  /**
   * Opens an operation. Without an ID, it has not been opened: it throws Cancelled, or never finishes.
   * @param {Wait} wait
   * @param {string} [detail]
   * @returns {{ id?: string, operation: Operation }}
   */
  start(wait, detail = "") {
    const operation = new Operation(this.scheduler);
    if (this.stopped !== undefined && !wait.compensation) {
      operation.reject(this.refusal());
      return { operation };
    }

    const label = `${wait.kind} ${wait.name}`.trimEnd();
    const id = this.record(`${label} ${detail}`.trimEnd());
    if (id !== undefined) this.open.set(id, { label, operation, hasTimer: false, abandoned: false, ...wait });
    if (wait.kind === "sleep" || wait.kind === "receive") this.#waits.push({ label, operation });
    return { id, operation };
  }

  /**
   * @param {string} id
   * @param {Fields} due
   */
  setTimer(id, due) {
    const waiting = this.open.get(id);
    if (waiting === undefined) return;

    waiting.hasTimer = true;
    this.reply.add("commands", { type: TIMER, id, data: id, ...due });
  }

  /**
   * @param {string} name
   * @param {Operation} operation
   */
  track(name, operation) {
    this.#work.push({ name, operation });
    return operation;
  }

  /** Waits for all calls and branches, and reports the failures that the workflow has never awaited. */
  async drain() {
    await this.scheduler.idle();
    while (this.#work.length > 0) {
      const work = this.#work.splice(0);
      for (const { operation } of work) if (!operation.done) await operation.promise.catch(() => {});
      await this.scheduler.idle();

      for (const { name, operation } of work) {
        if (!operation.observed && operation.error instanceof Failure) this.warnUnawaited(name, operation.error);
      }
    }
  }

  /** Ends the branches that still wait after the function has returned or restarted. */
  cutOffBranches() {
    this.#cutOff = [...this.open.values()].filter(({ operation }) => operation.waiters > 0);
    this.stop("the workflow has ended");
  }

  /** Reports forgotten awaits. Before the end, they cannot be told from an operation that is awaited later. */
  warnForgotten() {
    const unawaited = this.#waits.filter(({ operation }) => !operation.observed);
    const kinds = { "workflow.unawaited": unawaited, "workflow.unfinished_branch": this.#cutOff };
    for (const [type, waits] of Object.entries(kinds)) {
      const all = waits.map(({ label, operation }) => ({ operation: label, line: operation.line }));
      for (const data of new Map(all.map((data) => [data.line, data])).values()) this.warn(type, data);
    }
  }

  /**
   * @param {string} operation
   * @param {Failure} failure
   */
  warnUnawaited(operation, failure) {
    this.warn("workflow.unawaited_failure", { operation, error: failure.message });
  }

  /**
   * @param {string} type
   * @param {Fields} data
   */
  warn(type, data) {
    if (!this.reply.enabled) return;

    const shown = Object.entries(data).filter(([key]) => key !== "error");
    log(`${type}: ${shown.map((pair) => pair.join(" ")).join(", ")}`);
    this.reply.emit(type, data);
  }

  /**
   * Makes every wait and every new operation throw Cancelled. Calls stay open, because they may have started.
   * @param {string} reason
   */
  stop(reason) {
    this.stopped ??= reason;
    for (const [id, { kind }] of this.open) if (kind !== "call") this.#fail(id, new Cancelled(this.stopped));
  }

  /**
   * Returns the ID of the oldest open operation of a kind.
   * @param {Wait["kind"]} kind
   */
  find(kind) {
    for (const [id, waiting] of this.open) if (waiting.kind === kind) return id;
    return undefined;
  }

  countUnread() {
    const counts = new Map();
    for (const { type } of this.unread) counts.set(type, (counts.get(type) ?? 0) + 1);
    return /** @type {Fields} */ (Object.fromEntries(counts));
  }

  /**
   * Finishes the operations that an entry concerns. The code that waits for them becomes ready.
   * @param {Fields} entry
   */
  apply(entry) {
    if (entry.kind === "input") return this.#deliver(entry);
    if (entry.kind === "cancel") return this.#cancel(entry.reason);

    const waiting = this.open.get(entry.op);
    if (waiting === undefined) throw this.journal.mismatch(this.scheduler.waitingAt(), "does not wait for this result");
    if (entry.kind !== "timer") return this.#finish(entry, waiting);

    waiting.hasTimer = false;
    if (waiting.kind === "sleep") this.#close(entry.op).resolve(undefined);
    else this.#fail(entry.op, new Timeout(`${waiting.label} timed out`));
  }

  /**
   * Gives a new receive the oldest input that suits it. It is too late to make an invalid one a dead letter.
   * @param {string} id
   */
  takeUnread(id) {
    const waiting = this.#get(id);
    waiting.operation.onAbandon = () => this.#abandon(id, waiting);

    for (const entry of this.unread.filter(({ type }) => type === waiting.name)) {
      try {
        if (this.#offer(id, entry)) return;
      } catch (error) {
        if (!(error instanceof Invalid)) throw error;
        this.#markRead(entry);
        this.record(`skip ${entry.step}`);
        this.warn("workflow.input_rejected", { type: entry.type, error: `invalid input: ${error.message}` });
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
    if (!waiting.hasTimer) this.open.delete(id);

    operation.onWait = () => {
      if (operation.done) return;
      if (this.stopped !== undefined) return operation.reject(this.refusal());
      waiting.abandoned = false;
      this.open.set(id, waiting);
      this.takeUnread(id);
    };
  }

  /**
   * Makes an input unread again, because the receive that took it has lost a race.
   * @param {Fields} entry
   * @param {Operation} operation
   */
  #giveBack(entry, operation) {
    this.unread.splice(this.unread.findLastIndex(({ step }) => step < entry.step) + 1, 0, entry);
    operation.onWait = () => {
      if (!this.unread.includes(entry)) operation.onAbandon = undefined; // another receive has taken it meanwhile
      this.#markRead(entry);
    };
    for (const id of this.#receivers(entry)) this.takeUnread(id);
  }

  /** @param {Fields} entry */
  #receivers({ type }) {
    const ids = [];
    for (const [id, w] of this.open) if (w.kind === "receive" && w.name === type && !w.abandoned) ids.push(id);
    return ids;
  }

  /** @param {Fields} entry */
  #deliver(entry) {
    this.unread.push(entry);
    const receivers = this.#receivers(entry);
    const errors = [];
    for (const id of receivers) {
      try {
        if (this.#offer(id, entry)) return;
      } catch (error) {
        if (!(error instanceof Invalid)) throw error;
        errors.push(error);
      }
    }

    if (errors.length > 0 && errors.length === receivers.length) throw this.#rejection(errors[0]);
  }

  /**
   * @param {string} id
   * @param {Fields} entry
   */
  #offer(id, entry) {
    const { validator, match, operation } = this.#get(id);
    const { value, keep } = decodeEntry(validator, entry, id, "data");
    const matches = match === undefined || match(value);
    if (typeof Object(matches).then === "function") throw new TypeError("the match of ctx.receive must not be async");
    if (!matches) return false;

    keep();
    this.#markRead(entry);
    this.record(`take ${entry.step}`); // or changed code could silently take another input
    operation.onAbandon = () => this.#giveBack(entry, operation);
    this.#close(id).resolve(value);
    return true;
  }

  /** @param {Fields} entry */
  #markRead(entry) {
    const index = this.unread.indexOf(entry);
    if (index >= 0) this.unread.splice(index, 1);
  }

  /** @param {Invalid} error */
  #rejection({ message }) {
    if (this.journal.live) return new Refused(`invalid input: ${message}`);
    return this.journal.mismatch(this.scheduler.waitingAt(), `refuses the input (${message})`);
  }

  /** @param {string} reason */
  #cancel(reason) {
    if (this.compensating) return;
    this.stop(reason ? `cancelled: ${reason}` : "cancelled");
    for (const id of this.open.keys()) this.reply.add("cancel_calls", id);
  }

  /**
   * @param {Fields} entry
   * @param {Open} waiting
   */
  #finish(entry, waiting) {
    if (entry.status !== "ok") return this.#fail(entry.op, this.#failure(waiting, entry));

    try {
      const { value, keep } = decodeEntry(waiting.validator, entry, entry.op, "result");
      keep();
      this.#close(entry.op).resolve(value);
    } catch (error) {
      if (!(error instanceof Invalid)) throw error;
      if (waiting.kind === "ask") throw this.#rejection(error);
      const problem = `the result of ${waiting.name} does not have its declared type: ${error.message}`;
      throw new Stuck(`${this.scheduler.waitingAt()}: ${problem}`);
    }
  }

  /**
   * @param {Open} waiting
   * @param {Fields} entry
   */
  #failure({ label }, { status, error: text, failure }) {
    if (status === "error") return restore(text, PERFORMED.test(text) ? { retry: false } : failure);
    if (status === "uncertain") return new Uncertain(`the outcome of ${label} is unknown`);
    if (status === "expired") return new Timeout(`${label} timed out`);
    if (status === "cancelled") return new Cancelled(this.stopped ?? `${label} was cancelled`);
    return new Failure(`${label} was ${status}${text ? `: ${text}` : ""}`, { retry: false });
  }

  /**
   * @param {string} id
   * @param {Error} error
   */
  #fail(id, error) {
    const { kind } = this.#get(id);
    this.#close(id).reject(error);
    if (kind === "ask") this.reply.cancel(ASK_PREFIX + id);
  }

  /** @param {string} id */
  #close(id) {
    const { hasTimer, operation } = this.#get(id);
    this.open.delete(id);
    if (hasTimer) this.reply.cancel(id);
    return operation;
  }

  /** @param {string} id */
  #get(id) {
    return /** @type {Open} */ (this.open.get(id));
  }
}
