// The operations of a workflow, built by applying the journal's entries to its code.

import { ASK_PREFIX } from "../agents/effects.js";
import { saysUnusableResult } from "../base/codes.js";
import {
  Cancelled,
  Failure,
  MAX_TEXT,
  Misled,
  Stuck,
  Timeout,
  Uncertain,
  failureText,
  isFailed,
  log,
} from "../base/errors.js";
import { MAX_WORKFLOW_EFFECTS, exceeded } from "../base/limits.js";
import { withoutEmpty } from "../base/json.js";
import { stableFrames, synchronousLocation } from "../base/stack.js";
import { restore } from "../values/failure.js";
import { notesIn } from "../values/notes.js";
import { readPayload } from "../values/payload.js";
import { Invalid } from "../values/validators.js";
import { Reading } from "../values/values.js";
import { Branches } from "./branches.js";
import { CHILDREN, Children } from "./children.js";
import { Cleanup, isCleanup } from "./cleanup.js";
import { decodeEntry } from "./edits/defaults.js";
import { Fingerprints } from "./edits/fingerprints.js";
import { Signatures } from "./edits/signatures.js";
import { TIMER, cancellationText } from "./entries.js";
import { Follows } from "./follow.js";
import { Gathers, INTERRUPTED, WILL_FAIL, WITHDRAW, failureOf } from "./gathers.js";
import { Inputs } from "./inputs.js";
import { deliver } from "./messages.js";
import { Combinators } from "./runtime/combinators.js";
import { Races } from "./runtime/races.js";
import { Operation, Withdrawn } from "./scheduler.js";
import { Takes } from "./takes.js";

/** @import { Fields } from "../base/json.js" */

const MAX_REFUSALS = 10_000;

// This limits the events workflow.not_called, because a step's effects are limited.
const MAX_NOT_CALLED = 1000;

const TOO_MANY_OPEN = "at most 10000 calls, and as many questions and timers, can be open at once; wait for some first";

const MAX_BACKOFF = 300; // in seconds
const LONG_SLEEP_MS = 60_000;

/** The operations that are useless without await. */
const WAITS = ["sleep", "receive", "select", "message", "device"];

/**
 * @typedef {object} Wait
 * @property {"call" | "run" | "ask" | "sleep" | "receive" | "select" | "message" | "device" | "release" | "resume"
 *   | "turn"} kind
 * @property {string} name
 * @property {import("../values/validators.js").Validator} [validator] Validates the result.
 * @property {boolean} [compensation]
 * @property {(value: any) => unknown} [match] Only for a receive or a message.
 * @property {boolean} [withTopic] Only for a message.
 * @property {number} [hold] Only for a device: the number of the hold.
 * @property {import("../agents/tool.js").AnyFunction} [fn] The function of a run.
 * @property {unknown[]} [args] The arguments of a run.
 * @property {boolean} [retried] The operation is a run with the option retry.
 * @property {Fields} [call] The tool and the arguments of a call.
 * @property {() => Operation} [whole] Returns the operation that includes a call's retries.
 * @property {Stuck} [stranded] Why the tool could not perform a call any more, or no message could arrive.
 * @property {Fields} [child] Only for an ask: the agent and the run to cancel with this one.
 * @property {boolean} [detach]
 * @property {boolean} [brief] It usually ends within seconds.
 * @property {import("./semaphore.js").Semaphore} [limit] Each attempt of a run's job needs a place in it.
 * @property {{ error?: Error, poll(): Error | undefined }} [stop] Once it has an error, the operation does not start.
 */

/**
 * An operation that waits for an entry.
 * @typedef {Wait & { label: string, operation: Operation, timer?: boolean, abandoned?: boolean, cancelling?: boolean,
 *   block?: import("./cleanup.js").Block,
 *   withdrawal?: Error, receive?: import("./runtime/races.js").Candidate, stored?: Fields }} Open
 */

export class Execution {
  /** @type {Map<string, Open>} */
  open = new Map();
  inputs = new Inputs(this);
  takes = new Takes(this);
  cleanup = new Cleanup(this);
  follows = new Follows(this);
  children = new Children(this);
  branches = new Branches(this);
  /** @type {string | undefined} Why new operations throw Cancelled. */
  stopped;
  /** The stop is a failure or a cancellation. */
  failing = false;
  compensating = false;
  /** @type {import("./journal.js").Undo[]} */
  undo = [];
  /** @type {import("./journal.js").Undo[]} The items that this step has added to undo. */
  registered = [];
  /** @type {import("./journal.js").Undo[]} Also has the withdrawn items, because older code may have performed them. */
  allUndos = [];
  /** @type {WeakSet<import("./journal.js").Undo>} */
  withdrawnUndos = new WeakSet();
  /** @type {string[]} The calls and asks that have succeeded, and that no undo has followed. */
  acted = [];
  /** The compensation has left an action in place. */
  incomplete = false;
  /** @type {number | undefined} At least the size of undo. It is unknown until a new step registers an item. */
  undoBytes;
  /** @type {Map<string, { stack?: string }> | undefined} Collects the call sites of new operations. */
  sites;
  /** @type {(() => void)[]} What must happen only once, although a process may take a step twice to check it. */
  whenFinal = [];

  #request;
  #tools;
  #refusals = 0;
  #notCalled = 0;
  /** @type {WeakMap<Error, string>} The label of the operation that has thrown each error. */
  #raisedBy = new WeakMap();
  /** @type {{ line: string, trace?: import("./runtime/causes.js").Trace }[]} What was published or sent after a Cancelled. */
  #lateActs = [];

  /**
   * @param {Fields} request
   * @param {import("./agent.js").WorkflowAgent} agent
   * @param {import("./journal.js").Journal} journal
   * @param {import("../agents/effects.js").Reply} reply
   * @param {import("./scheduler.js").Scheduler} scheduler
   */
  constructor(request, { tools, concurrent }, journal, reply, scheduler) {
    this.#request = request;
    this.#tools = tools;
    this.journal = journal;
    this.reply = reply;
    this.scheduler = scheduler;
    this.concurrent = concurrent;
    /** The functions of ctx.run execute between steps. */
    this.overlaps = concurrent && Boolean(request.resident);
    this.unattended = Boolean(request.unattended);

    /** @type {Gathers} */
    this.gathers = new Gathers(this);
    this.fingerprints = new Fingerprints(journal, scheduler);
    this.signatures = new Signatures(journal, scheduler, tools, Boolean(request.replay));
    this.races = new Races(scheduler, journal, this.overlaps);
    const combinators = new Combinators(this);
    scheduler.combine = (kind, members, builtIn) => combinators.combine(kind, members, builtIn);
  }

  /**
   * Forgets what belongs to the previous step, so that everything is as after a replay.
   * @param {Fields} request
   */
  nextStep(request) {
    this.#request = request;
    this.#lateActs = [];
    this.registered = [];
    this.reply.clear();
    this.fingerprints.load(this.journal.first);
    this.signatures.load(this.journal.first);
  }

  /**
   * Notes a call site. It returns the stack that all operations from there share, to save memory.
   * @param {string} operation Without a topic or a type, which may differ each time.
   * @param {{ stack?: string }} origin Its whole stack counts, because one helper function may start all operations.
   */
  noteSite(operation, origin) {
    if (this.sites === undefined) return origin;

    const site = `${operation} ${stableFrames(origin)}`;
    if (!this.sites.has(site)) this.sites.set(site, { stack: site });
    return this.sites.get(site) ?? origin;
  }

  /**
   * Records an operation, or compares it with the journal. It returns undefined if the workflow has halted.
   * @param {string} operation
   * @param {() => string | undefined} [where]
   * @param {Fields} [effect] The operation's call, command or message.
   */
  record(operation, where, effect) {
    const { journal, scheduler } = this;
    if (scheduler.halted) return undefined;

    const id = journal.record(operation);
    if (id === undefined) scheduler.halt(journal.otherOperation(where?.() ?? scheduler.caller(), operation, effect));
    return id;
  }

  /**
   * Records a message or a command. It returns Cancelled to stop a branch that continues after a started call. A branch
   * that has seen Cancelled is cleaning up.
   * @param {string} action
   * @param {string} checksum
   * @param {Fields} effect
   */
  act(action, checksum, effect) {
    const { block } = this.cleanup;
    const unsafe = this.undo.length > 0 && !this.scheduler.flow.cause.cancelled && !block;
    if (this.stopped !== undefined && this.journal.adopt(`unsent ${action}`, unsafe)) {
      this.warn("workflow.not_sent", { operation: action });
      return this.scheduler.show(new Cancelled(this.stopped));
    }

    const interruption = this.gathers.interruptions.refusal();
    if (interruption) {
      this.warn("workflow.not_sent", { operation: action });
      this.scheduler.flow.markInterrupted(interruption.time);
      interruption.isSeen = true;
      return interruption;
    }

    this.record(`${action} ${checksum}`, undefined, effect);
    if (this.journal.live && this.sites) this.noteSite("message", new Error());
    if (this.journal.live && !block && this.scheduler.cancellation()) {
      this.#lateActs.push({ line: this.scheduler.caller(), trace: this.scheduler.flow.running });
    }
    return undefined;
  }

  /** The code goes on. If it has acted since a Cancelled without passing that on, it did so in a catch block. */
  checkSwallowed() {
    if (!this.scheduler.cancellation()) return;

    const act = this.#lateActs.find(({ trace }) => !trace?.rethrew);
    if (act) this.scheduler.halt(new Misled(`the code before ${act.line} catches Cancelled; throw it again`));
  }

  /** Returns the error for an operation after the workflow has stopped. */
  refusal() {
    this.checkSwallowed();
    if (++this.#refusals > MAX_REFUSALS) {
      this.scheduler.halt(new Stuck(`the loop at ${this.scheduler.caller()} catches Cancelled; catch only Failure`));
    }
    return new Cancelled(this.stopped);
  }

  /** @param {string} operation */
  reportNotCalled(operation) {
    if (this.scheduler.fatal) this.#lateActs = []; // a finally block may publish before it tries the call
    if (++this.#notCalled <= MAX_NOT_CALLED) this.warn("workflow.not_called", { operation });
  }

  /**
   * Opens an operation. Without an ID, it has not been opened: it throws Cancelled, or never finishes.
   * @param {Wait} wait
   * @param {string} [detail]
   * @param {Fields} [effect]
   * @returns {{ id?: string, operation: Operation }}
   */
  start(wait, detail = "", effect = wait.call) {
    const operation = new Operation(this.scheduler);
    const interruption = wait.compensation ? undefined : this.gathers.interruptions.refusal(operation);
    const { block } = this.cleanup;
    const followsStop = this.stopped !== undefined && !wait.compensation;
    if (interruption || (followsStop && !block)) {
      if (["call", "ask"].includes(wait.kind)) this.reportNotCalled(`${wait.kind} ${wait.name}`);
      operation.reject(interruption ?? this.refusal());
      return { operation };
    }

    if (wait.stop?.poll()) {
      operation.reject(wait.stop.error);
      return { operation };
    }

    if (this.open.size >= 2 * MAX_WORKFLOW_EFFECTS && this.journal.live && !wait.compensation) {
      throw exceeded(TOO_MANY_OPEN);
    }

    const label = `${wait.kind} ${wait.name}`.trimEnd();
    if (followsStop) this.record("cleanup");
    const id = this.record(`${label} ${detail}`.trimEnd(), undefined, effect);
    if (id !== undefined) this.open.set(id, { label, operation, block, ...wait });
    if (this.journal.live) operation.origin = this.noteSite(wait.call || wait.fn ? label : wait.kind, operation.origin);
    if (WAITS.includes(wait.kind)) this.branches.waits.push({ label, operation });
    else if (wait.kind !== "run" && this.stopped === undefined) this.races.act(this.inputs.unread);
    return { id, operation };
  }

  /** Fails the step if no later one could cancel all open operations. */
  checkOpen() {
    if (2 * this.open.size <= MAX_WORKFLOW_EFFECTS) return;

    const { call = [], ask = [] } = Object.groupBy(this.open.values(), (wait) => wait.kind);
    const timers = [...this.open.values()].filter((wait) => wait.timer);
    if (Math.max(call.length, ask.length + timers.length) > MAX_WORKFLOW_EFFECTS) {
      throw new Stuck(`${this.scheduler.waitingAt()}: ${TOO_MANY_OPEN}`);
    }
  }

  /**
   * Fails a step that starts a fan-out whose results cannot fit the journal.
   * @param {number} limit The most entries. The one that ends or restarts the workflow does not count.
   */
  checkRoom(limit) {
    const { length } = this.journal.entries;
    const room = limit + 1 - length;
    if (this.journal.position < 2 || this.open.size <= room) return;

    // Outside a gather, a wait may lose a race, and then need no entry.
    const gathered = new Set(this.gathers.all.flatMap(({ promises }) => promises));
    const certain = [...this.open].filter(([, { kind, child, operation }]) => {
      if (kind === "call" || child) return true;
      return ["ask", "run", "sleep"].includes(kind) && gathered.has(operation);
    });
    const added = certain.filter(([id, w]) => this.isNew(id) && !w.compensation && !isCleanup(w));
    if (added.length < 2 || certain.length <= room) return;

    throw new Stuck(
      `${this.scheduler.waitingAt()}: the journal has room for ${room} more results, but ${certain.length} operations ` +
        `would be open (${length} of ${limit} entries are used); split the work among child workflows, or into batches ` +
        "with ctx.restart between them",
    );
  }

  /**
   * @param {Fields} call
   * @param {string} current The checksum of its arguments.
   * @param {Partial<Wait>} fields
   */
  call(call, current, fields) {
    const { checksum, stranded } = this.signatures.recorded(call.tool, current);
    const brief = !this.#tools.byName.get(call.tool)?.options.approve;
    const { id, operation } = this.start({ kind: "call", name: call.tool, call, stranded, brief, ...fields }, checksum);
    if (id !== undefined) this.reply.add("calls", { id, ...call });
    return operation;
  }

  /**
   * @param {Fields} due
   * @param {Partial<Wait>} [fields]
   */
  sleep(due, fields) {
    const duration = due.at ? Date.parse(due.at) - Date.parse(this.journal.entry.now) : parseInt(due.in);
    const { id, operation } = this.start({ kind: "sleep", name: "", brief: duration < LONG_SLEEP_MS, ...fields });
    if (id !== undefined) this.setTimer(id, due);
    return operation;
  }

  /**
   * @param {() => Operation} attempt
   * @param {{ retry?: number, backoff?: number }} retries
   * @param {Partial<Wait>} [fields] The fields of each delay.
   * @param {(failure: Failure) => number} [leastDelay] In seconds. It may throw to end the retries.
   */
  async repeat(attempt, { retry = 0, backoff = 0 }, fields, leastDelay = () => 0) {
    const { latest } = this.scheduler; // each operation gets the stack of the first
    for (let i = 0, delay = backoff; i < retry; i++, delay = Math.max(backoff, Math.min(2 * delay, MAX_BACKOFF))) {
      let seconds;
      try {
        return await attempt();
      } catch (error) {
        if (!(error instanceof Failure) || error.retry === false || error instanceof Timeout) throw error;
        seconds = Math.max(delay, leastDelay(error));
      }
      this.scheduler.latest = latest;
      await this.sleep({ in: `${Math.round(seconds * 1000)}ms` }, fields);
      this.scheduler.latest = latest;
    }
    return await attempt();
  }

  /**
   * @param {string} id
   * @param {Fields} due
   */
  setTimer(id, due) {
    const waiting = this.open.get(id);
    if (waiting === undefined) return;

    waiting.timer = true;
    this.reply.add("commands", { type: TIMER, id, data: id, ...due });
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
   * Makes every wait and every new operation throw Cancelled. Calls and children stay open: they may be acting.
   * Cleanup continues. It delays the undo list, so the holds end now.
   * @param {string} reason
   */
  stop(reason, { children = true } = {}) {
    if (!this.isEnding) this.stopped = reason;
    this.failing ||= children && reason !== INTERRUPTED;
    if (children) for (const ask of this.children.timedOut.splice(0)) this.reopen(describe(...ask));

    for (const [id, waiting] of this.open) {
      if (isCleanup(waiting) && !waiting.cancelling) {
        this.record(`keep ${id}`);
        continue;
      }
      if (waiting.kind === "call" || waiting.cancelling || (children && this.children.cancel(id, waiting))) continue;

      // Rejecting a new ask withdraws its question.
      if (waiting.kind === "ask" && this.isNew(id) && !waiting.detach) this.reportNotCalled(`ask ${waiting.name}`);
      this.#reject(id, new Cancelled(this.stopped));
    }
    if (this.cleanup.count > 0) this.cleanup.release();
  }

  /**
   * Returns the reason of the workflow's stop, if that applies to an operation.
   * @param {Open} waiting
   */
  stopOf(waiting) {
    return isCleanup(waiting) ? undefined : this.stopped;
  }

  /**
   * Ends the operations of one agent with an error. A call that the node knows stays open, because it may have started.
   * @param {Wait["stop"]} stop
   * @param {Error} error
   */
  withdraw(stop, error) {
    const { fields } = this.reply;
    for (const [id, waiting] of this.open) {
      if (waiting.stop !== stop) continue;
      if (waiting.kind !== "call" || this.isNew(id)) this.#reject(id, error);
      else if (!fields.cancel_calls?.includes(id)) this.reply.add("cancel_calls", id);
    }
    this.dropClosedCalls();
  }

  /**
   * Ends an operation of a cancelled branch. A call or a child of an earlier step may be acting, so its result decides.
   * @param {string} id
   * @param {Error} error
   */
  interrupt(id, error) {
    const waiting = this.get(id);
    const { kind, label, detach } = waiting;
    this.record(`withdraw ${id}`);
    waiting.withdrawal = error;
    if (kind === "call" && !this.isNew(id)) return this.reply.add("cancel_unstarted", id);
    if (this.children.cancel(id, waiting)) return;

    if (["call", "ask"].includes(kind) && this.isNew(id) && !detach) this.reportNotCalled(label);
    this.#reject(id, error);
  }

  /** Removes the calls of this step that have been withdrawn from the reply. */
  dropClosedCalls() {
    const { fields } = this.reply;
    fields.calls &&= fields.calls.filter((/** @type {Fields} */ call) => this.open.has(call.id));
  }

  get isEnding() {
    return this.stopped !== undefined && this.stopped !== INTERRUPTED;
  }

  /** Ends an interruption. */
  resume() {
    this.stopped = this.scheduler.earlierCancellation = undefined;
    this.#lateActs = [];
  }

  /**
   * Is like stop, and also withdraws the unstarted calls of earlier steps.
   * @param {string} reason
   */
  fail(reason) {
    if (this.isEnding) return;
    this.stop(reason);

    const oldCalls = [...this.open].filter(([id, w]) => w.kind === "call" && !w.compensation && !this.isNew(id));
    if (this.cleanup.count > 0) {
      for (const [id, call] of oldCalls) if (!isCleanup(call)) this.reply.add("cancel_unstarted", id);
    } else if (oldCalls.length > 0 && this.reply.enabled) {
      this.reply.fields.withdraw = "unstarted";
    }
  }

  /** Returns what must be finished if the code is given up. */
  leftover() {
    const open = [];
    for (const [id, waiting] of this.open) {
      if (waiting.timer || waiting.kind === "call" || waiting.kind === "ask") open.push(describe(id, waiting));
    }
    open.push(...this.children.timedOut.map((ask) => describe(...ask)));
    return { undo: [...this.undo], open, not_undone: this.incomplete };
  }

  /**
   * Opens an operation that leftover has described.
   * @param {Fields} stored
   */
  reopen({ id, kind, name, ...fields }) {
    const operation = new Operation(this.scheduler);
    operation.observed = true;
    this.open.set(id, { ...fields, kind, name, label: `${kind} ${name}`.trimEnd(), operation });
    return this.get(id);
  }

  /** @param {string} id */
  isNew(id) {
    return id.startsWith(this.journal.entry.tag);
  }

  /**
   * Returns the ID of the oldest open operation of a kind.
   * @param {Wait["kind"]} kind
   */
  find(kind) {
    for (const [id, waiting] of this.open) if (waiting.kind === kind) return id;
    return undefined;
  }

  /**
   * Finishes the operations that an entry concerns. The code that waits for them becomes ready.
   * @param {Fields} entry
   */
  apply(entry) {
    if (entry.not_undone) this.incomplete = true;
    if (entry.kind === "input") return this.inputs.deliver(entry);
    if (entry.kind === "message") return deliver(this, entry);
    if (entry.kind === "cancel") return this.#cancel(entry.reason);
    if (entry.kind === WILL_FAIL) return this.gathers.markUnhandled();
    if (entry.kind === WITHDRAW) return;
    if (entry.op === CHILDREN) return this.children.cancelling.forEach((id) => this.children.end(id, false));

    const waiting = this.open.get(entry.op);
    if (waiting === undefined) throw this.journal.mismatch(this.scheduler.waitingAt(), "does not wait for this result");
    if (waiting.cancelling && entry.status !== "ok") {
      return this.children.end(entry.op, entry.status !== "unconfirmed", entry.failure);
    }
    if (entry.kind !== "timer") {
      return waiting.kind === "device" ? this.#finishFollowers(entry) : this.#finish(entry, waiting);
    }

    waiting.timer = false;
    this.races.tick();
    this.children.noteTimeout(entry.op, waiting);
    if (waiting.kind === "sleep") this.close(entry.op).resolve(undefined);
    else this.#reject(entry.op, new Timeout(`${waiting.label} timed out`));
  }

  /**
   * Validates an entry's data. take returns the value for the code, and records what a replay needs.
   * @param {import("../values/validators.js").Validator | undefined} validator
   * @param {Fields} entry
   * @param {string} reader An operation's ID, or "start".
   */
  read(validator, entry, reader) {
    const [{ journal }, { rules }] = [this, this.reply];
    const { data, form, encoding, text } = entry;
    const path = encoding ? "payload" : entry.kind === "result" ? "result" : "data";
    const sent = { data, form, notes: notesIn(entry.types), lenient: true, legacy: journal.isInherited };

    let keep = () => false;
    const decode = (/** @type {unknown} */ input) => {
      const decoded = decodeEntry(validator, entry, reader, path, input, journal.live);
      keep = decoded.keep;
      return decoded.value;
    };
    const read = (/** @type {import("../values/notes.js").Sent} */ given) => new Reading(validator, given, path, decode);
    const reading = encoding ? readPayload(validator, { data: { text, [encoding]: data } }, read) : read(sent);
    rules.check(reading);

    const take = () => {
      // A tool's process has warned of its own result.
      const { agent, input } = this.#request;
      const { kind, label = reader } = this.open.get(reader) ?? {};
      const fromCode = kind !== "call" && (entry.types || (entry === journal.entry && (input === null || input.from)));
      if (journal.live && fromCode) reading.audit(`${label} in ${agent}`);

      if (keep() && entry !== journal.entry) journal.text.rewrite(entry);
      return reading.take();
    };
    return { value: reading.value, take };
  }

  /** @param {string} reason */
  #cancel(reason) {
    if (this.compensating) return;
    this.stop(cancellationText(reason));
    for (const [id, w] of this.open) if (w.kind === "call" && !isCleanup(w)) this.reply.add("cancel_calls", id);
  }

  /**
   * @param {Fields} entry
   * @param {Open} waiting
   */
  #finish(entry, waiting) {
    if (entry.status !== "ok") return this.#reject(entry.op, this.#failure(waiting, entry));

    try {
      const value = this.read(waiting.validator, entry, entry.op).take();
      if (waiting.kind === "call" && !waiting.validator && !waiting.compensation && this.journal.live) {
        this.#tools.byName.get(waiting.name)?.warnUnvalidated({ data: entry.data, notes: notesIn(entry.types) });
      }
      if (["call", "ask"].includes(waiting.kind)) this.acted.push(entry.op);
      if (waiting.kind === "ask" && value != null) this.takes.add(waiting.operation, entry, waiting.label);
      this.close(entry.op).resolve(value);
    } catch (error) {
      if (!(error instanceof Invalid)) throw error;
      const mayBeRequeued = waiting.kind === "ask" && !this.unattended && !waiting.name.endsWith(" start");
      const hasOtherWait = waiting.timer || this.open.size > 1; // which a pause would stop too
      if (mayBeRequeued && hasOtherWait) throw this.inputs.rejection(error);
      const problem = `the result of ${waiting.name} does not have its declared type: ${error.message}`;
      throw new Stuck(`${this.scheduler.waitingAt()}: ${problem}`);
    }
  }

  /** @param {Fields} entry */
  #finishFollowers(entry) {
    for (const id of this.follows.endedBy(entry)) {
      if (entry.status === "ok") this.close(id).resolve(entry.data ?? undefined);
      else this.#reject(id, this.#failure(this.get(id), entry));
    }
  }

  /**
   * @param {Open} waiting
   * @param {Fields} entry
   */
  #failure(waiting, { status, error: text, failure }) {
    const { label, stop, withdrawal = stop?.error } = waiting;
    const stopped = this.stopOf(waiting);
    if (status === "error" && saysUnusableResult(text)) return new Failure(text, { retry: false });
    if (status === "error") return restore(text, failure, this.fingerprints.classTest());
    if (status === "uncertain") return new Uncertain(`the outcome of ${label} is unknown`);
    if (status === "expired") return new Timeout(`${label} timed out`);
    if (status === "cancelled" && !stopped && withdrawal) return withdrawal;
    const continues = !stopped && !this.gathers.predictedFailure;
    if (status === "cancelled" && continues) return new Withdrawn(`${label} was cancelled`);
    if (status === "cancelled") return new Cancelled(this.stopped ?? `${label} was cancelled`);
    return new Failure(`${label} was ${status}${text ? `: ${text}` : ""}`, { retry: false });
  }

  /**
   * @param {string} id
   * @param {Error} error
   */
  #reject(id, error) {
    const { kind, detach, label } = this.get(id);
    this.#raisedBy.set(error, label);
    this.close(id).reject(error);
    if (kind === "ask" && !(detach && error instanceof Cancelled)) this.reply.cancel(ASK_PREFIX + id);
  }

  /**
   * Describes a failure that the code has not seen: a gather keeps it back, or nothing has awaited it yet. Only the
   * summary is published.
   */
  pendingFailure() {
    const { failures, unawaited } = this.scheduler;
    if (failures.size + unawaited.length === 0 || this.stopped !== undefined) return undefined;

    const gathers = this.gathers.failing().filter(({ operation }) => !this.races.isIgnored(operation));
    const error = [...gathers.map(failureOf), ...this.branches.unawaitedErrors(), ...unawaited].find(isFailed);
    if (!error) return undefined;

    const [text, source] = [failureText(error), this.#raisedBy.get(error)];
    const line = synchronousLocation(error);
    const where = line ? ` at ${line}` : `, while waiting at ${this.scheduler.waitingAt()}`;
    return {
      text: (source && !text.includes(source) ? `${source}: ${text}` : text).slice(0, MAX_TEXT),
      summary: `${source ? `${source}: ` : ""}${error.constructor.name || error.name}${where}`,
    };
  }

  /** @param {string} id */
  close(id) {
    const { timer, operation, cancelling } = this.get(id);
    this.open.delete(id);
    if (timer) this.reply.cancel(id);
    if (cancelling && this.unattended && this.children.cancelling.length === 0) this.reply.cancel(CHILDREN);
    return operation;
  }

  /** @param {string} id */
  get(id) {
    return /** @type {Open} */ (this.open.get(id));
  }
}

/**
 * Returns an open operation as the state lists it. An unchanged one gets the same object, whose text is then reused.
 * @param {string} id
 * @param {Open} waiting
 */
function describe(id, waiting) {
  const { stored, timer, cancelling } = waiting;
  if (stored && !stored.timer === !timer && !stored.cancelling === !cancelling) return stored;

  const { kind, name, compensation, child, detach } = waiting;
  waiting.stored = { id, kind, name, ...withoutEmpty({ timer, compensation, child, detach, cancelling }) };
  return waiting.stored;
}
