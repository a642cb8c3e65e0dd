// One step of a workflow: replay the journal, apply the input, and return only the new effects.
//
// A step that the cache has kept can be resumed for the next request. It then replays only the entries that it lacks.

import { CANCEL_ANSWER, Reply, askerOf } from "../agents/effects.js";
import { Diverged, Refused, RunFailed, Stuck, Untraced, log } from "../base/errors.js";
import { REMEDY } from "../base/guard.js";
import * as json from "../base/json.js";
import { MAX_WORKFLOW_EFFECTS } from "../base/limits.js";
import { within } from "../base/scope.js";
import { isPlain } from "../values/verbatim.js";
import { changesCaller, seeds } from "./cache/isolation.js";
import { CHILDREN } from "./children.js";
import { TIMER, cancellationText, readResult, resultEntry } from "./entries.js";
import { Execution } from "./execution.js";
import { HOLD_ANSWER } from "./follow.js";
import { WITHDRAW, isWithdrawal } from "./gathers.js";
import { execute, failureOf } from "./job.js";
import { Journal } from "./journal.js";
import { Lifecycle } from "./lifecycle.js";
import { MESSAGE, offer, triggerOf } from "./messages.js";
import { isolate } from "./runtime/patches.js";
import { Scheduler } from "./scheduler.js";
import { SKIP_UNDO } from "./undo.js";

const WARN_ENTRIES = 500;
const MAX_ENTRIES = 5000;
const MAX_UNREAD = 1000;

const HEARTBEAT_MS = 250;

export class Step {
  /** @type {import("./journal.js").Leftover | undefined} The run before the step's input, if the replay has succeeded. */
  before;
  /** The step starts one item of an undo list that is performed singly. */
  isTurn = false;
  /** @type {Set<string>} */
  #sideEffects = new Set();
  #resumed = false;
  /** @type {() => void} Restarts the timeout of the current request. */
  #heartbeat = () => {};
  /** The step has been taken before, and has printed its output then. */
  repeated = false;
  /** @type {import("./jobs.js").Jobs | undefined} Set if the functions of ctx.run overlap. */
  jobs;
  /** @type {ReadonlyMap<string, unknown> | undefined} The run's functions that are in flight or have an outcome. */
  functions;
  /** The step may start functions. */
  mayExecute = false;

  /**
   * @param {import("./agent.js").WorkflowAgent} agent
   * @param {json.Fields} request
   */
  constructor(agent, request) {
    this.agent = agent;
    this.request = request;
    this.journal = new Journal(request.state, request.original_name);
    this.reply = new Reply(agent.tools.rules);
    this.reply.limit = MAX_WORKFLOW_EFFECTS;
    this.scheduler = new Scheduler(agent.declaration);
    this.execution = new Execution(request, agent, this.journal, this.reply, this.scheduler);
    this.lifecycle = new Lifecycle(agent, request, this.execution);
    this.scheduler.sideEffect = (action, line) => this.#warnSideEffect(action, line);
    this.scheduler.flow.keepsSites = this.#hasInputs();
    this.start = ++agent.starts;
  }

  /** Whether the code is exactly where a replay of the journal would leave it. */
  get isSuspended() {
    const { started, ending, restart } = this.lifecycle;
    // A second execution of the run in this step may have changed the state of a module.
    const isIntact = this.agent.concurrent || this.start === this.agent.starts;
    return started && !ending && !restart && isIntact && !this.scheduler.flow.needsReplay;
  }

  /** Whether the next step may be a long time away. */
  get waitsLong() {
    for (const { brief, kind } of this.execution.open.values()) if (brief || kind === "turn") return false;
    return !this.journal.next && !this.lifecycle.ending;
  }

  /**
   * Becomes the step for a request whose journal begins with this one's entries. If it reports that it cannot, it must
   * be discarded.
   * @param {json.Fields} request
   */
  resume(request) {
    this.start = this.agent.starts;
    const { unattended, resident } = this.request;
    if (request.unattended !== unattended || request.resident !== resident) return false;
    if (!this.isSuspended || !this.journal.resume(request.state)) return false;

    this.request = this.lifecycle.request = request;
    this.before = undefined;
    this.isTurn = false;
    this.#resumed = true;
    this.scheduler.nextStep();
    this.execution.nextStep(request);
    return this.scheduler.flow.keepsSites === this.#hasInputs();
  }

  #hasInputs() {
    const { input } = this.request;
    if (this.journal.hasInputs) return true;
    return Boolean(input) && ![TIMER, MESSAGE, "start"].includes(input.type) && !readResult(input, this.agent.tools);
  }

  /** Whether the step's input begins the workflow. */
  get starts() {
    return !this.journal.started && this.request.input?.type === "start";
  }

  /** The error of a run that has been cancelled. */
  get cancellation() {
    const { cancelled, input } = this.request;
    const cancel = this.journal.cancel ?? (cancelled ? input.data : undefined);
    return cancel ? cancellationText(cancel.reason) : undefined;
  }

  /**
   * Throws if the code cannot continue the run.
   * @param {() => void} heartbeat
   */
  async check(heartbeat) {
    this.#heartbeat = heartbeat;
    await this.#traced((step) => step.#replay());
    if (this.lifecycle.ending) return;

    const { open, signatures, undo } = this.execution;
    for (const { field, effect } of undo) if (field === "calls") signatures.check("the undo list", effect);
    for (const { stranded, call } of open.values()) {
      if (stranded) throw stranded;
      if (call) signatures.check("an unfinished call", call);
    }
  }

  /**
   * @param {() => void} heartbeat
   * @param {boolean} [refused] The node has refused the undo whose turn it is.
   * @returns {Promise<json.Fields>}
   */
  async take(heartbeat, refused = false) {
    this.#heartbeat = heartbeat;
    const result = this.#setResultAside();
    await this.#traced(async (step) => {
      await step.#replay();
      await step.#applyInput(refused);
    });

    const { execution, journal } = this;
    if (journal.live) execution.gathers.afterInput(this);
    if (result && execution.open.has(result.op)) journal.next ??= result;

    // A step with an input could become a dead letter if a function fails, and effects should not wait for one.
    this.mayExecute = this.request.input === null && Object.keys(this.reply.fields).length === 0;
    if (this.mayExecute && !this.jobs) await this.#executeRun();

    return this.#conclude();
  }

  /**
   * Removes and returns a function's result that an input has overtaken. The input was due first, so it must have the
   * effect that it would have without that result.
   */
  #setResultAside() {
    const { input, cancelled } = this.request;
    const { next } = this.journal;
    if (input === null || cancelled || next?.kind !== "result") return undefined;

    this.journal.next = undefined;
    return next;
  }

  /**
   * Takes the step without the code.
   * @param {json.Fields} entry
   * @param {boolean} resultHandled The code has registered an undo for the input.
   */
  async abort(entry, resultHandled) {
    this.journal.aborted = true;
    this.journal.next = undefined;
    this.scheduler.muted = false;
    await this.#execute(async () => {
      await this.#append(entry, "/abort");
      const following = this.request.input === null ? undefined : this.#readInput(false);
      if (following) await this.#append(this.#withoutData(following, resultHandled));
    });
    return this.#conclude();
  }

  /**
   * Executes the body, and again in another step if its error lacks a line.
   * @param {(step: Step) => Promise<void>} body
   */
  async #traced(body) {
    try {
      await this.#execute(() => body(this));
    } catch (error) {
      if (this.#resumed && !this.before) throw new Diverged();
      if (!(error instanceof Untraced)) throw error;

      // The code has started no I/O, so repeating it is as harmless as a replay.
      const traced = new Step(this.agent, this.request);
      traced.scheduler.tracing = true;
      traced.#heartbeat = this.#heartbeat;
      await traced.#execute(() => body(traced));
      throw error;
    }
  }

  /**
   * Runs the workflow's code, and collects its effects.
   * @param {() => Promise<void>} body
   */
  async #execute(body) {
    const { lifecycle, reply, scheduler } = this;
    await isolate(scheduler, async () => {
      try {
        await body();
        lifecycle.checkProgress();
      } catch (error) {
        scheduler.halt(error);
      }
      scheduler.halted = scheduler.ended = true;
    });

    try {
      scheduler.report();
      lifecycle.announceEnd();
    } finally {
      reply.enabled = false;
    }
  }

  async #replay() {
    const { journal, scheduler } = this;
    this.reply.enabled = false;

    let lastBeat = performance.now();
    for (const entry of journal.entries.slice(journal.first)) {
      await this.lifecycle.apply(entry, false);
      if (journal.expected !== undefined) throw journal.mismatch(scheduler.waitingAt(), "waits");

      // A long replay times out only if it hangs in one entry. No timer fires during it.
      if (performance.now() - lastBeat >= HEARTBEAT_MS) {
        lastBeat = performance.now();
        within({}, this.#heartbeat);
      }
    }

    this.execution.fingerprints.check(this.agent.fn);
    this.execution.signatures.release();
  }

  /** @param {boolean} refused */
  async #applyInput(refused) {
    this.before = this.execution.leftover();
    this.isTurn = this.request.input === null && this.execution.find("turn") !== undefined;
    if (this.lifecycle.ending || this.journal.ended) {
      throw new Refused("the workflow has ended; rewind the run, or start another");
    }

    this.reply.enabled = true;
    this.scheduler.muted = this.scheduler.tracing || this.repeated;
    const fields = this.#readInput(refused && this.isTurn);
    if (fields) this.#checkLimits(await this.#append(this.journal.aborted ? this.#withoutData(fields) : fields));
  }

  /** @param {json.Fields} fields */
  async #append(fields, salt = "") {
    // A new branch gives the step another ID, so an operation's ID is not reused after a rewind.
    const { id, step, now } = this.request;
    const tag = json.sha256(id + salt).slice(0, 10);

    // The code must get the values that a replay will read.
    const entry = json.parse(json.stringify({ step, tag, now, ...fields }));
    this.scheduler.live = true;
    await this.lifecycle.apply(entry, true);
    this.scheduler.live = false;
    return entry;
  }

  /**
   * Prepares an entry that no code will see, and so cannot answer with an undo.
   * @param {json.Fields} entry
   */
  #withoutData(entry, handled = false) {
    const waiting = this.execution.open.get(entry.op);
    if (waiting && ["ok", "uncertain"].includes(entry.status) && !waiting.compensation && !handled) {
      this.execution.warn("workflow.not_undone", { operation: waiting.label });
      entry = { ...entry, not_undone: true };
    }
    return "data" in entry ? { ...entry, data: null, types: undefined } : entry;
  }

  /**
   * Returns the entry for the step's input, or undefined if the workflow does not need the input.
   * @param {boolean} refused
   * @returns {json.Fields | undefined}
   */
  #readInput(refused) {
    const { journal, execution } = this;
    const { input, cancelled } = this.request;
    const { next } = journal;
    if (input === null) {
      journal.next = undefined;
      const resumed = execution.find("resume") ?? execution.find("turn");
      return resumed === undefined ? next : resultEntry(resumed, refused ? "error" : "ok", null, "");
    }

    if (json.isTooDeep(input)) {
      if (!execution.open.has(readResult(input, this.agent.tools)?.op)) throw new Refused(json.TOO_DEEP);
      // After a dead letter, the workflow would wait for this result forever.
      if (!journal.aborted) throw new Stuck(json.TOO_DEEP);
    }

    const { type, data, form } = input;
    const types = this.reply.rules.admit(input);
    // No other sender's input reaches a run that has paused at an undo.
    if (type === SKIP_UNDO) {
      const failed = execution.find("resume");
      return failed !== undefined && data.op === failed ? resultEntry(failed, "skipped", null, "") : undefined;
    }
    if (cancelled) {
      journal.next = undefined;
      return { kind: "cancel", reason: data.reason };
    }
    // A timer that the workflow no longer waits for has lost a race with its cancellation.
    if (type === TIMER)
      return execution.open.get(data)?.timer || data === CHILDREN ? { kind: "timer", op: data } : undefined;
    if (type === MESSAGE) return offer(execution, input);
    if (type === HOLD_ANSWER && input.reply_to) return execution.follows.read(data);
    if (isWithdrawal(input, this.lifecycle.asker)) return { kind: WITHDRAW, no_approvals: true };

    const result = readResult({ ...input, types }, this.agent.tools);
    if (result) {
      if (execution.open.has(result.op)) return result;
      if (type !== CANCEL_ANSWER) execution.warn("workflow.late_result", { type, id: result.op });
      return undefined;
    }

    if (type !== "start") return { kind: "input", type, data, types, form };
    if (this.lifecycle.started) throw new Refused("the workflow has already started in this run; use another run name");
    return { kind: "start", data, types, form, asker: askerOf(input), ...triggerOf(this.request) };
  }

  /**
   * @param {string} action
   * @param {string} [known] A library that acts after an await has no line of the app on its stack.
   */
  #warnSideEffect(action, known) {
    this.scheduler.flow.needsReplay = true;
    const line = known ?? this.scheduler.waitingAt();
    if (this.scheduler.ended || this.#sideEffects.has(line) || (!known && this.#sideEffects.size > 0)) return;
    this.#sideEffects.add(line);
    this.reply.emit("workflow.side_effect", { line, action, remedy: REMEDY });

    // An ordinary replay is silent, or each process of the pool would log the line.
    if (this.agent.warned.has(line) || !(this.journal.live || this.request.replay)) return;
    this.agent.warned.add(line);
    within({}, () => log(`workflow.side_effect: ${line} ${action} in a workflow; ${REMEDY}`));
  }

  /** @param {json.Fields} entry */
  #checkLimits(entry) {
    const { execution } = this;
    const { length } = this.journal.entries;
    const isUnread = execution.inputs.unread.at(-1) === entry;
    if (isUnread && execution.inputs.unread.length > MAX_UNREAD) {
      throw new Refused(`the workflow has ${MAX_UNREAD} unread inputs, and waits for ${this.#waiting().join(", ")}`);
    }

    // A run that is at the limit can still clean up.
    if (execution.cleanup.count > 0 && length > 2 * MAX_ENTRIES) {
      throw new Stuck(`the journal has ${length} entries; the cleanup at ${this.scheduler.waitingAt()} needs an end`);
    }
    if (execution.stopped !== undefined) return;

    if (isUnread && !this.lifecycle.started) {
      log(`the input "${entry.type}" is kept until the input "start" begins the workflow`);
    }
    if (entry.ops?.length) execution.checkOpen();

    if (length > MAX_ENTRIES) {
      const where = this.scheduler.waitingAt();
      throw new Stuck(`the journal has ${MAX_ENTRIES} entries; the loop around ${where} needs ctx.restart, or an end`);
    }
    execution.checkRoom(MAX_ENTRIES);
    if (length === WARN_ENTRIES) execution.warn("workflow.long_journal", { entries: length, limit: MAX_ENTRIES });
  }

  /** Executes the oldest open ctx.run. The workflow sees the result in the next step, after it is committed. */
  async #executeRun() {
    const id = this.execution.find("run");
    if (id === undefined) return;

    const task = this.task(id);
    const instances = isPlain(task.args) ? undefined : json.canonicalText(task.args);
    const timer = setInterval(this.#heartbeat, HEARTBEAT_MS);
    try {
      this.journal.next = await execute(task, task.scope);
    } catch (error) {
      if (!task.retried || !(error instanceof RunFailed) || task.scope.misuse) throw error;
      this.journal.next = failureOf(task, error.cause);
    } finally {
      clearInterval(timer);
      if (instances && instances !== json.canonicalText(task.args)) this.scheduler.flow.needsReplay = true;
    }
  }

  /**
   * Prepares an open ctx.run for execution.
   * @param {string} id
   * @returns {import("./job.js").Task}
   */
  task(id) {
    const { label, operation, fn, args, retried, limit } = this.execution.get(id);
    const { flow } = this.scheduler;

    // A replay discards what the function does to the workflow's variables, and to instances among its arguments.
    if (fn && changesCaller(fn, this.agent.fn)) flow.needsReplay = true;
    if (this.jobs && !isPlain(args)) flow.needsReplay = true;
    if (!this.agent.concurrent && seeds(this.agent.fn)) flow.needsReplay = true;
    this.execution.noteSite(`end of ${label}`, operation.origin);

    const scope = { runOf: this.lifecycle.context, journalShare: this.journal.entries.length / MAX_ENTRIES };
    return { id, agent: this.agent.name, label, fn, args, retried, limit, scope };
  }

  #waiting() {
    if (!this.lifecycle.started) return ["start"];

    /** @type {string[]} */
    const labels = [];
    for (const { abandoned, kind, label } of this.execution.open.values()) {
      const isListed = kind === "device" && labels.includes(label); // the losers of a loop's races have the same label
      if (!abandoned && !isListed) labels.push(label);
    }
    return labels;
  }

  #conclude() {
    const usage = this.journal.newUsage;
    return Object.assign({}, this.reply.fields, this.#next(), usage && { usage }, { cancellable: true });
  }

  /** Returns the reply's state and next. */
  #next() {
    const { journal, execution } = this;
    const { ending } = this.lifecycle;
    const unread = execution.inputs.countUnread();
    const { starts, pause, defer, jobs } = this.jobs?.conclude(this) ?? {};
    this.functions = jobs;

    if (ending) {
      return { state: journal.state({ outcome: ending, unread }), next: "result" in ending ? "done" : "fail" };
    }

    if (this.lifecycle.restart) {
      journal.clear(execution.inputs.unread);
      journal.changes = [];
      const { data, types } = this.lifecycle.restart;
      journal.next = { kind: "start", data, types, asker: this.lifecycle.asker, topic: this.lifecycle.topic };
      if (execution.gathers.noApprovals) journal.next.no_approvals = true;
      return { state: journal.state({ waiting: ["restart"], unread }), next: "continue" };
    }

    const leftover = journal.aborted ? {} : execution.leftover(); // an abort entry needs no code to replay
    const { text: pending_failure, summary: pending_summary } = execution.pendingFailure() ?? {};
    const waiting = this.#waiting();
    const state = journal.state({ pending_failure, waiting, pending_summary, unread, starts, ...leftover });
    const failed = execution.open.get(execution.find("resume") ?? "");
    if (failed && !failed.compensation) return { state, next: "continue", pause: execution.gathers.interruptions.question };
    if (failed) {
      const skip = `postrider runs resume ${this.request.run} --skip-undo --expect-step ${this.request.step}`;
      const remedy = `resume the run to retry it, or skip it with ${skip}`;
      return { state, next: "continue", pause: `the compensation ${failed.name} has failed; ${remedy}` };
    }
    if (pause) return { state, next: "continue", pause };
    if (defer) return { state, next: "continue", defer };
    return { state, next: journal.next || execution.find("run") || execution.find("turn") ? "continue" : "wait" };
  }
}
