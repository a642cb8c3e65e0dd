// Watches the losers of races. The workflow ignores them, which must not cost an input or repeat a call.
//
// A receive that is itself a member gives its input back. Any other member is a branch, which may have used the input
// already. If the workflow would miss that input, or get it out of order, the run pauses.

import { Misled } from "../../base/errors.js";
import { isInExecutor } from "../../base/stack.js";
import { Operation } from "../scheduler.js";
import { Member } from "./combinators.js";
import { Extent } from "./extent.js";

/** @import { Fields } from "../../base/json.js" */
/** @import { Trace } from "./causes.js" */

const USE_SELECT = "to wait for one of several inputs, or with a timeout, use ctx.select";

/**
 * An input that a receive has taken.
 * @typedef {object} Take
 * @property {Fields} entry
 * @property {Fields} during The entry that was being applied.
 * @property {Candidate} receive
 * @property {Trace[]} carriers The promises that it has settled.
 * @property {boolean} [won]
 * @property {boolean} [acted] The code that got it has called a tool, or sent, published or emitted something.
 * @property {Operation} [call] The latest such call.
 */

/**
 * A receive or a call, which may become part of a race.
 * @typedef {object} Candidate
 * @property {Operation} operation
 * @property {Member[]} branches The members that it is a part of.
 * @property {string[]} types The types that a receive takes.
 * @property {(entry: Fields) => boolean} [accepts]
 * @property {boolean} [outlasted] A timer has fired before the call's result.
 * @property {Candidate[]} [rivals] The parts of the other members of its races.
 */

export class Races {
  #scheduler;
  #journal;
  #flow;
  /** @type {Map<Trace, Member>} */
  #members = new Map();
  /** @type {Map<Trace, Member[]>} The members behind each result of Promise.all. */
  parts = new Map();
  /** @type {Set<Member>} The losers that may hold an input. */
  losers = new Set();
  /** @type {Candidate[]} */
  #receives = [];
  /** @type {Map<object, Trace[]>} By the batch of their then, the callbacks that have settled another promise. */
  #resolvers = new Map();
  /** @type {Map<string, Candidate>} The latest call with each tool and arguments. */
  #calls = new Map();
  /** @type {Candidate[]} The calls since the last timer. */
  #started = [];
  /** @type {Map<Fields, string>} The unread inputs that a branch has passed, with the type of its own input. */
  #overtaken = new Map();
  /** @type {Map<Member, Extent>} The members of Promise.race and any: the branches, or all if functions overlap. */
  #extents = new Map();
  #overlaps;

  /**
   * @param {import("../scheduler.js").Scheduler} scheduler
   * @param {import("../journal.js").Journal} journal
   * @param {boolean} overlaps
   */
  constructor(scheduler, journal, overlaps) {
    this.#scheduler = scheduler;
    this.#journal = journal;
    this.#flow = scheduler.flow;
    this.#overlaps = overlaps;
  }

  /**
   * @param {Operation} operation
   * @param {string[]} types
   * @param {(entry: Fields) => boolean} accepts
   */
  addReceive(operation, types, accepts) {
    const receive = this.#add({ operation, types, accepts });
    this.#receives.push(receive);
    return receive;
  }

  /**
   * Refuses a call if the workflow has only stopped waiting for an equal one, as a loop around a timeout does.
   * @param {Operation} operation
   * @param {string} key
   * @param {boolean} [idempotent] Such a tool may be polled, so only an unfinished call counts.
   */
  addCall(operation, key, idempotent) {
    const { take } = this.#flow.cause;
    if (take) take.call = operation;

    const earlier = this.#calls.get(key);
    const call = this.#add({ operation, types: [] });
    this.#calls.set(key, call);
    this.#started.push(call);
    if (!earlier || earlier.operation.error || operation.error || (earlier.operation.done && idempotent)) return;

    // A branch that continues has seen the result of its own call.
    const { done, trace } = earlier.operation;
    const branches = earlier.branches.filter(({ outcome }) => !done || outcome);
    const lost = [this.#members.get(trace), ...branches].some((member) => member?.ignored && member.timedOut);
    if (lost || this.#hasLostInExecutor(earlier)) {
      const problem = `this repeats the call from ${earlier.operation.line}, which has lost a race but is still performed`;
      this.#pause(operation, `${problem}; await that call, or limit it with ctx.with({ timeout })`);
    }
  }

  /**
   * A timeout can also be made with new Promise. A timer then fires during the call, whose callback settles nothing.
   * @param {Candidate} call
   */
  #hasLostInExecutor({ operation: { callback }, outlasted }) {
    if (!outlasted || !callback || settlesAnother(callback.trace)) return false;
    return isInExecutor(callback.site);
  }

  /**
   * @param {Candidate} receive
   * @param {Fields} entry
   */
  took(receive, entry) {
    const take = { entry, during: this.#journal.entry, receive, carriers: [] };
    receive.operation.trace.carry(take);
  }

  /**
   * Notes an effect of the running code. The branches of a race must not act on their inputs in the wrong order.
   * @param {Fields[]} unread
   */
  act(unread) {
    const { take } = this.#flow.cause;
    if (take === undefined || take.acted) return;
    take.acted = true;
    if (take.won || take.receive.branches.length === 0) return;

    for (const { operation, accepts } of take.receive.rivals ?? []) {
      const older = unread.filter((entry) => entry.step < take.entry.step && accepts?.(entry));
      for (const entry of older) this.#overtaken.set(entry, take.entry.type);

      const other = operation.trace.take;
      if (other?.during !== take.during || other.entry.step > take.entry.step) continue;
      if (older.length > 0 || !(other.acted || other.won)) this.#outOfOrder(take.receive, take.entry.type, other.entry);
    }
  }

  /** Notes that a timer fires. */
  tick() {
    for (const call of this.#started.splice(0)) call.outlasted = !call.operation.done;
  }

  /**
   * Pauses if a loser holds an input that the workflow has asked for again. It is called when all code waits.
   * @param {boolean} restarting The function will ask for every input again.
   */
  check(restarting) {
    for (const callback of this.#flow.deadEnds.splice(0)) this.#checkExecutor(callback);

    for (const member of this.losers) {
      const take = takenBy(member);
      if (take && !restarting && !this.#isWanted(take.entry, member.lost)) continue;

      this.losers.delete(member);
      if (take === undefined) continue;
      const problem = `the input "${take.entry.type}" would be lost, because nothing waits for the promise that has it`;
      this.#pause(take.receive.operation, `${problem}; ${USE_SELECT}`);
    }
  }

  /** Returns the inputs that the losers have taken, and that no other code has seen. */
  heldByLosers() {
    return [...this.losers].flatMap((member) => takenBy(member)?.entry ?? []);
  }

  /** @param {Operation} operation A receive that is awaited again after it has given its input back. */
  refuseDuplicate(operation) {
    this.#pause(operation, `this receive has lost a race, and another has taken its input since; ${USE_SELECT}`);
  }

  /** @param {Omit<Candidate, "branches">} fields */
  #add(fields) {
    const branches = this.#flow.cause.take?.receive.branches.filter(({ outcome }) => !outcome) ?? [];
    /** @type {Candidate} */
    const candidate = Object.assign(fields, { branches });
    this.#flow.batch.push(candidate);
    return candidate;
  }

  /**
   * Returns the members. A new one consists of the operations that were started between its beginning and the next's.
   * @param {import("./patches.js").Combinator} kind
   * @param {Promise<unknown>[]} promises
   * @param {unknown[]} values
   */
  enter(kind, promises, values) {
    /** @type {Member[]} */
    const added = [];
    const members = promises.map((promise, i) => {
      const [trace, value] = [this.#flow.trace(promise), values[i]];
      const member = this.#members.get(trace) ?? new Member(trace, value instanceof Operation ? value : undefined);
      if (!this.#members.has(trace)) added.push(member);
      this.#members.set(trace, member);
      if (kind !== "all" && (this.#overlaps || member.isBranch) && !this.#extents.has(member)) {
        this.#extents.set(member, new Extent(this.#flow, [trace]));
      }
      return member;
    });

    added.sort((a, b) => a.trace.since - b.trace.since);
    const parts = added.map((member, i) => {
      const { batch, since, created } = member.trace;
      const isFunction = since === created && !member.operation;
      const end = isFunction ? (added[i + 1]?.trace.since ?? Infinity) : created + 1;
      const own = batch.filter(({ operation: { trace } }) => trace.created >= since && trace.created < end);
      if (member.isBranch) for (const candidate of own) candidate.branches.push(member);
      return own.filter(({ accepts }) => accepts);
    });

    if (kind !== "all") for (const own of parts) for (const receive of own) this.#setRivals(receive, own, parts);
    return members;
  }

  /**
   * @param {Candidate} receive
   * @param {Candidate[]} own
   * @param {Candidate[][]} parts
   */
  #setRivals(receive, own, parts) {
    receive.rivals = [...(receive.rivals ?? []), ...parts.filter((other) => other !== own).flat()];

    const entry = receive.operation.trace.take?.entry;
    const newer = entry && this.#overtaken.get(entry);
    if (newer && receive.rivals.some(({ types }) => types.includes(newer))) this.#outOfOrder(receive, newer, entry);
  }

  /**
   * Reports whether an operation belongs to an unfinished loser of a race, for which nothing has waited since.
   * @param {Operation} operation
   */
  isIgnored({ trace, observed }) {
    const members = observed ? [...this.#extents] : [];
    return members.some(([m, extent]) => !m.outcome && m.ignored && (m.trace === trace || extent.has(trace)));
  }

  /**
   * Is like isIgnored, in a workflow whose functions overlap. The end of any other waits for its losers.
   * @param {Operation} operation
   */
  hasLost(operation) {
    return this.#overlaps && this.isIgnored(operation);
  }

  /** @param {Member} member */
  lose(member) {
    member.lost = this.#flow.clock;
    this.losers.add(member);
    for (const part of this.parts.get(member.trace) ?? []) {
      part.whole = member;
      this.lose(part);
    }
  }

  /**
   * A race can also be made with new Promise. Its loser calls resolve too late, and so settles nothing.
   * @param {Trace} callback
   */
  #checkExecutor(callback) {
    const { batch, parent, settles, created } = callback;
    const resolvers = this.#resolvers.get(batch) ?? [];
    if (settles) return void this.#resolvers.set(batch, [...resolvers, callback]);

    const take = parent?.take;
    if (!take || !callback.inExecutor) return;

    const age = (/** @type {Trace} */ other) => created - (other.settles?.created ?? 0);
    const [winner] = resolvers.filter((other) => age(other) > 0 && other.inExecutor).sort((a, b) => age(a) - age(b));
    if (!winner) return;
    if (winner.take?.entry.step > take.entry.step) this.#outOfOrder(take.receive, winner.take?.entry.type, take.entry);
    if (take.acted) return;

    const member = new Member(parent);
    [member.outcome, member.lost] = [{ value: null }, created];
    this.losers.add(member);
  }

  /**
   * Reports whether a receive that was started after a time would have taken an input.
   * @param {Fields} entry
   * @param {number} time
   */
  #isWanted(entry, time) {
    const start = this.#receives.findLastIndex(({ operation }) => operation.trace.created <= time) + 1;
    return this.#receives.slice(start).some(({ operation: { trace }, accepts }) => {
      return (trace.take?.entry.step ?? Infinity) > entry.step && accepts?.(entry);
    });
  }

  /**
   * @param {Candidate} receive
   * @param {string} newer
   * @param {Fields} older
   */
  #outOfOrder({ operation }, newer, older) {
    this.#pause(operation, `a race acts on the input "${newer}" before an older "${older.type}"; ${USE_SELECT}`);
  }

  /**
   * What an earlier step has done cannot be prevented any more, so a replay goes on.
   * @param {Operation} operation
   * @param {string} problem
   */
  #pause(operation, problem) {
    if (this.#journal.live) this.#scheduler.halt(new Misled(`${operation.line}: ${problem}`));
  }
}

/**
 * @param {Trace} callback The first of a chain.
 * @returns {boolean}
 */
function settlesAnother({ settles, readers }) {
  return settles !== undefined || readers.some(settlesAnother);
}

/**
 * Returns the input that a loser has taken, unless it has given it back or dealt with it, or other code has read it.
 * @param {Member} member
 */
function takenBy({ ignored, lost, operation, outcome, trace: { take } }) {
  if (!take || !ignored || !outcome || "error" in outcome || operation?.onWait) return undefined;
  if (take.acted && !take.won && (outcome.value === undefined || outcome.value === take.call?.value)) return undefined;
  return take.carriers.some((trace) => trace.readers.length > 1 && trace.isReadAfter(lost)) ? undefined : take;
}
