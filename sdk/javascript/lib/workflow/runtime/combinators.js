// Promise.all, any and race as a workflow gets them. They tell Races who has won and who has lost.

import { Cancelled, isExpected } from "../../base/errors.js";
import { Operation } from "../scheduler.js";

/** @import { Trace } from "./causes.js" */

/** A promise that was given to a combinator. */
export class Member {
  /** @type {{ value?: unknown, error?: unknown } | undefined} */
  outcome;
  won = false;
  /** The flow's clock when it last lost. */
  lost = 0;
  /** It has lost to a sleep. */
  timedOut = false;
  /** @type {Member | undefined} The result of Promise.all with which it has lost. */
  whole;

  /**
   * @param {Trace} trace
   * @param {Operation} [operation]
   */
  constructor(trace, operation) {
    this.trace = trace;
    this.operation = operation;
  }

  /** @returns {boolean} It has lost, and nothing has waited for it since. */
  get ignored() {
    return this.lost > 0 && !this.won && !this.trace.isReadAfter(this.lost) && (this.whole?.ignored ?? true);
  }

  get failed() {
    return this.outcome !== undefined && "error" in this.outcome;
  }

  /** It consists of other operations. */
  get isBranch() {
    return !this.operation || this.trace.since < this.trace.created;
  }

  /** The step of the input that it passes on. */
  get step() {
    return this.trace.take?.entry.step ?? Infinity;
  }
}

export class Combinators {
  #scheduler;
  #journal;
  #flow;
  #races;
  #open;
  #takes;

  /**
   * @param {object} execution
   * @param {import("../scheduler.js").Scheduler} execution.scheduler
   * @param {import("../journal.js").Journal} execution.journal
   * @param {import("./races.js").Races} execution.races
   * @param {ReadonlyMap<string, { kind: string, cancelling?: unknown }>} execution.open
   * @param {import("../takes.js").Takes} execution.takes
   */
  constructor({ scheduler, journal, races, open, takes }) {
    this.#takes = takes;
    this.#open = open;
    this.#scheduler = scheduler;
    this.#journal = journal;
    this.#flow = scheduler.flow;
    this.#races = races;
  }

  /**
   * Performs Promise.all, any or race. Of several inputs that are ready, the oldest wins.
   *
   * Journals depend on the order of microtasks, so the result settles exactly when that of the built-in function would.
   * @param {import("./patches.js").Combinator} kind
   * @param {unknown[]} values
   * @param {(members: unknown[]) => Promise<unknown>} builtIn
   */
  combine(kind, values, builtIn) {
    const promises = values.map((value) => (value instanceof Operation ? value.wait() : Promise.resolve(value)));
    const members = this.#races.enter(kind, promises, values);
    const { keepsSites } = this.#flow;
    this.#flow.keepsSites = false;

    /** @type {Member | undefined} */
    let first;
    /** @type {Promise<Member> | undefined} */
    let oldest;

    const arrive = (/** @type {Member} */ member, /** @type {NonNullable<Member["outcome"]>} */ outcome) => {
      const failed = "error" in outcome;
      member.outcome = outcome;
      if (member.lost > 0) this.#races.losers.add(member);
      if (first && failed && !isExpected(outcome.error)) this.#scheduler.halt(outcome.error);
      if (first || kind === (failed ? "any" : "all")) return;
      if (kind === "race" && outcome.error instanceof Cancelled && this.#mayAwaitCall(members)) return;

      first = member;
      if (kind === "all" || !this.#mayPassOlder(member, members)) return void this.#decide(kind, members, member);
      oldest = this.#scheduler.idle(trace.created).then(() => this.#decide(kind, members, oldestOf(kind, members)));
    };
    for (const [i, promise] of promises.entries()) {
      promise.then(
        (value) => arrive(members[i], { value }),
        (error) => arrive(members[i], { error }),
      );
    }

    const race = (/** @type {(value: unknown) => void} */ resolve, /** @type {(error: unknown) => void} */ reject) => {
      let failures = 0;
      const win = (/** @type {Member} */ { outcome = {}, trace: { take } }) => {
        if ("error" in outcome) return reject(outcome.error);
        resolve(outcome.value);
        trace.carry(take);
      };
      const settle = (/** @type {Member} */ member) => {
        if (member === first) void (oldest ? oldest.then(win) : win(first));
        else if (member.failed && ++failures === members.length) reject(allRejected(members));
      };
      for (const [i, promise] of promises.entries()) {
        promise.then(
          () => settle(members[i]),
          () => settle(members[i]),
        );
      }
    };

    const result = kind === "all" || members.length === 0 ? builtIn(promises) : new Promise(race);
    const trace = this.#flow.trace(result);
    trace.since = members.reduce((since, member) => Math.min(since, member.trace.since), trace.since);
    if (kind === "all") this.#races.parts.set(trace, members);
    this.#flow.keepsSites = keepsSites;
    return result;
  }

  /**
   * Reports whether a race ignores a Cancelled, because another member may still bring the result of a started call or a
   * child. The undo after the race must then be reached.
   * @param {Member[]} members
   */
  #mayAwaitCall(members) {
    const isActing = [...this.#open.values()].some(({ kind, cancelling }) => kind === "call" || cancelling);
    return isActing && members.some(({ outcome }) => !outcome) && this.#journal.adopt("race");
  }

  /**
   * Reports whether a race must let the other code run first, because another member may bring an older input.
   * @param {Member} first
   * @param {Member[]} members
   */
  #mayPassOlder({ step }, members) {
    if (step === Infinity || this.#scheduler.halted) return false;

    const isRival = (/** @type {Member} */ other) => other.step < step || (other.isBranch && !other.outcome);
    return members.some(isRival) && this.#journal.adopt("race");
  }

  /**
   * @param {import("./patches.js").Combinator} kind
   * @param {Member[]} members
   * @param {Member} winner
   */
  #decide(kind, members, winner) {
    winner.won = true;
    if (winner.trace.take) winner.trace.take.won = true;

    for (const member of members) {
      if (member === winner) continue;
      this.#races.lose(member);
      member.timedOut = kind !== "all" && this.#journal.entry.kind === "timer";

      const { operation } = member;
      if (kind === "all" && operation?.done && !this.#scheduler.halted) {
        this.#scheduler.guard(() => this.#takes.giveBack(operation, operation.value));
      }
      if (!operation || (kind === "all" && operation.done)) continue;
      if (--operation.waiters === 0 && operation.onAbandon && !this.#scheduler.halted) {
        this.#scheduler.guard(operation.onAbandon);
      }
    }
    return winner;
  }
}

/**
 * In a race, a branch may also answer its input with an error.
 * @param {import("./patches.js").Combinator} kind
 * @param {Member[]} members
 */
function oldestOf(kind, members) {
  const ready = members.filter(({ outcome, failed }) => outcome && (kind === "race" || !failed));
  return ready.reduce((a, b) => (b.step < a.step ? b : a));
}

/** @param {Member[]} members */
function allRejected(members) {
  const errors = members.map(({ outcome }) => outcome?.error);

  // A cancellation rejects every member, and an AggregateError would count as a bug.
  return errors.find((error) => error instanceof Cancelled) ?? new AggregateError(errors, "All promises were rejected");
}
