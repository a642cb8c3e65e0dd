// One step of a workflow: replay the journal, apply the input, and return only the new effects.

import { decodeEntry } from "./defaults.js";
import { ANSWER, ASK_PREFIX, FAILED_ANSWER, Reply, askerOf } from "./effects.js";
import { Cancelled, Failure, Refused, Restart, RunFailed, Stuck, Timeout } from "./errors.js";
import { failureText, isExpected, location, log, synchronousLocation } from "./errors.js";
import { Execution, TIMER } from "./execution.js";
import * as failure from "./failure.js";
import { Journal } from "./journal.js";
import * as json from "./json.js";
import { FOREIGN_AWAIT, Scheduler } from "./scheduler.js";
import { isolate, watchForeign, within } from "./scope.js";
import { Invalid } from "./validate.js";
import { Workflow } from "./workflow.js";

const WARN_ENTRIES = 500;
const MAX_ENTRIES = 5000;
const MAX_UNREAD = 1000;

const HEARTBEAT_MS = 250;

/** An error that can name its line only if the step has traced its promises. */
class Untraced extends Stuck {}

export class WorkflowAgent {
  kind = "workflow";
  pure = false;
  declaration = new Error();

  /**
   * @param {string} name
   * @param {import("./validate.js").Validator | undefined} validator
   * @param {(ctx: Workflow, data: any) => unknown} fn
   * @param {import("./tool.js").Tools} tools
   * @param {boolean} [unattended]
   */
  constructor(name, validator, fn, tools, unattended) {
    if (typeof fn !== "function" || fn.length > 2) {
      throw new TypeError(`the workflow ${name} must be an async function that takes (ctx) or (ctx, data)`);
    }
    this.name = name;
    this.validator = validator;
    this.fn = fn;
    this.tools = tools;
    this.unattended = unattended;
  }

  check() {}

  /** @returns {{ rule: string, run: string }[]} */
  rules() {
    return [];
  }

  /** @returns {import("./subscription.js").Subscription[]} */
  subscriptions() {
    return [];
  }

  /**
   * @param {json.Fields} request
   * @param {() => void} heartbeat
   */
  async step(request, heartbeat) {
    if (request.replay === "step") {
      throw new Stuck(`${this.name} is now a workflow, but the run was recorded by another kind of agent`);
    }

    try {
      return await new Step(this, request).take(heartbeat);
    } catch (error) {
      if (!(error instanceof Untraced)) throw error;

      // The code has started no I/O, so repeating it is as harmless as a replay.
      const traced = new Step(this, request);
      traced.scheduler.tracing = true;
      await traced.execute();
      throw error;
    }
  }
}

class Step {
  started = false;
  returned = false;
  /** @type {json.Fields | undefined} */
  asker;
  /** @type {{ result: unknown } | { cause: string, error: string } | undefined} How the run has ended. */
  ending;
  /** @type {Restart | undefined} */
  restart;

  /**
   * @param {WorkflowAgent} agent
   * @param {json.Fields} request
   */
  constructor(agent, request) {
    this.agent = agent;
    this.request = request;
    this.journal = new Journal(request.state);
    this.reply = new Reply();
    this.scheduler = new Scheduler(agent.declaration);
    this.execution = new Execution(this.journal, this.reply, this.scheduler);
    this.context = new Workflow(request, this.execution, agent.tools);
  }

  /**
   * @param {() => void} heartbeat
   * @returns {Promise<json.Fields>}
   */
  async take(heartbeat) {
    const { request, reply } = this;
    await this.execute();
    if (request.replay) return {};

    // A step with an input could become a dead letter if the function fails, and effects should not wait for it.
    if (request.input === null && Object.keys(reply.fields).length === 0) await this.#executeRun(heartbeat);
    return { ...reply.fields, ...this.#conclude(), cancellable: true };
  }

  /** Runs the workflow's code, and collects its effects. */
  async execute() {
    const { request, reply, scheduler } = this;
    await isolate(scheduler, async () => {
      try {
        await this.#replay();
        if (!request.replay) await this.#applyInput();
        this.#checkProgress();
      } catch (error) {
        scheduler.halt(error);
      }
      scheduler.halted = scheduler.ended = true;
    });

    try {
      scheduler.report();
      if (!request.replay) this.#announceEnd();
    } finally {
      reply.enabled = false;
    }
  }

  async #replay() {
    const { journal, scheduler } = this;
    this.reply.enabled = false;
    for (const entry of journal.entries) {
      await this.#apply(entry, false);
      if (journal.expected !== undefined) throw journal.mismatch(scheduler.waitingAt(), "waits");
    }
  }

  async #applyInput() {
    if (this.ending) throw new Refused("the workflow has ended; rewind the run, or start another");

    this.reply.enabled = true;
    this.scheduler.muted = this.scheduler.tracing;
    const fields = this.#readInput();
    if (fields === undefined) return;

    // A new branch gives the step another ID, so an operation's ID is not reused after a rewind.
    const { id, step, now } = this.request;
    const entry = { step, tag: json.sha256(id).slice(0, 10), now, ...fields };
    await watchForeign(() => this.#apply(entry, true));
    this.#checkLimits(entry);
  }

  /**
   * Returns the entry for the step's input, or undefined if the workflow does not need the input.
   * @returns {json.Fields | undefined}
   */
  #readInput() {
    const { journal, execution } = this;
    const { input, cancelled } = this.request;
    const { next } = journal;
    if (input === null) {
      journal.next = undefined;
      const resumed = execution.find("resume");
      return resumed === undefined ? next : resultEntry(resumed, "ok", null, "");
    }

    const { type, data } = input;
    if (cancelled) {
      this.asker ??= next?.asker;
      journal.next = undefined;
      return { kind: "cancel", reason: data.reason };
    }
    // A timer that the workflow no longer waits for has lost a race with its cancellation.
    if (type === TIMER) return execution.open.has(data) ? { kind: "timer", op: data } : undefined;

    let entry;
    if (type === "postrider.call.result") {
      entry = resultEntry(
        data.id,
        data.status,
        data.structured ?? data.result,
        data.error,
        data.structured?.[failure.KEY],
      );
    } else if (input.reply_to) {
      const id = input.reply_to.startsWith(ASK_PREFIX) ? input.reply_to.slice(ASK_PREFIX.length) : input.reply_to;
      const error = json.isObject(data) ? (data.error ?? "") : data;
      const text = typeof error === "string" ? error : json.stringify(error);
      entry = resultEntry(id, type === FAILED_ANSWER ? "error" : "ok", data, text, data?.failure);
    } else if (type !== "start") {
      return { kind: "input", type, data };
    } else if (this.started) {
      throw new Refused("the workflow has already started in this run; use another run name");
    } else {
      return { kind: "start", data, asker: askerOf(input) };
    }

    if (execution.open.has(entry.op)) return entry;
    execution.warn("workflow.late_result", { type, id: entry.op });
    return undefined;
  }

  /**
   * @param {json.Fields} entry
   * @param {boolean} live
   */
  #apply(entry, live) {
    this.journal.begin(entry, live);
    if (entry.kind === "start") this.#start(entry);
    else this.execution.apply(entry);
    if (entry.kind === "cancel" && !this.started) this.#fail(new Cancelled(this.execution.stopped));
    return this.scheduler.run();
  }

  /** @param {json.Fields} entry */
  #start(entry) {
    const { validator, fn } = this.agent;
    let data;
    try {
      const { value, keep } = decodeEntry(validator, entry, "start", "data");
      keep();
      data = value;
    } catch (error) {
      if (!(error instanceof Invalid)) throw error;
      if (this.journal.live && this.request.input !== null) throw new Refused(`invalid input: ${error.message}`);
      throw this.journal.mismatch(this.scheduler.waitingAt(), `refuses its start data (${error.message})`);
    }

    this.started = true;
    this.asker = entry.asker;
    this.#main(data === null && fn.length < 2 ? undefined : data).catch((bug) => this.scheduler.halt(bug));
  }

  /** @param {unknown} data */
  async #main(data) {
    const { execution, scheduler } = this;
    const { fn } = this.agent;
    let result, error;
    try {
      result = this.#encodeResult(await fn(this.context, data));
      error = scheduler.earlierCancellation ?? scheduler.cancellation(); // catching it does not revoke it
    } catch (thrown) {
      if (!isExpected(thrown)) throw thrown;
      error = thrown;
    }

    this.returned = true;
    if (!(error instanceof Cancelled) || result !== undefined) execution.checkSwallowed();
    const where = () => location(error) ?? `the end after ${scheduler.waitingAt()}`;
    if (error instanceof Restart) {
      scheduler.restarting = undefined;
      execution.record("restart", where);
      await execution.drain();
      if (execution.stopped !== undefined) return this.#compensate(new Cancelled(execution.stopped));
      await this.#finishBranches();
      this.restart = error;
    } else if (error instanceof Error) {
      execution.record("fail", where);
      await this.#compensate(error);
    } else {
      execution.record("return", where);
      await this.#finishBranches();
      this.ending = { result };
    }
  }

  /** @param {unknown} result */
  #encodeResult(result) {
    try {
      return json.encode(result);
    } catch (error) {
      if (!(error instanceof TypeError) || synchronousLocation(error) !== undefined) throw error;
      throw new Untraced(`the workflow's result after ${this.scheduler.promisedAt()} is invalid: ${error.message}`);
    }
  }

  async #finishBranches() {
    await this.execution.drain();
    this.execution.cutOffBranches();
    await this.execution.drain();
  }

  /** @param {Error} error */
  async #compensate(error) {
    const { execution } = this;
    execution.stop("the workflow has failed");
    await execution.drain();

    execution.compensating = true;
    for (const { name, perform } of [...execution.compensations].reverse()) {
      for (let call = perform(); call !== undefined && !(await succeeds(call)); call = perform()) {
        await execution.start({ kind: "resume", name, compensation: true }).operation;
      }
    }
    this.#fail(error);
  }

  /** @param {Error} error */
  #fail(error) {
    const cause = error instanceof Timeout ? "timeout" : error instanceof Failure ? "failure" : "cancelled";
    this.answer = failure.answer(error);
    this.ending = { cause, error: failureText(error) };
  }

  #announceEnd() {
    const { ending, execution, reply } = this;
    if (ending || this.restart) {
      for (const failure of new Set(this.scheduler.unawaited)) execution.warnUnawaited("branch", failure);
      if (Object(ending).cause !== "cancelled") execution.warnForgotten();
    }
    if (!ending) return;

    if (execution.unread.length > 0) execution.warn("workflow.unread", execution.countUnread());
    if ("result" in ending) {
      reply.answer(this.asker, ANSWER, ending.result);
      reply.emit("workflow.done", ending.result);
    } else {
      reply.answer(this.asker, FAILED_ANSWER, this.answer);
      reply.emit("workflow.failed", ending);
    }
  }

  /** If the code waits for no open operation, then no input could ever wake it. */
  #checkProgress() {
    if (!this.started || this.ending || this.restart) return;
    for (const { operation } of this.execution.open.values()) if (this.returned || operation.waiters > 0) return;
    throw new Untraced(`after ${this.scheduler.promisedAt()}: ${FOREIGN_AWAIT}`);
  }

  /** @param {json.Fields} entry */
  #checkLimits(entry) {
    const { execution } = this;
    const { length } = this.journal.entries;
    if (execution.stopped !== undefined) return;

    if (execution.unread.at(-1) === entry) {
      if (execution.unread.length > MAX_UNREAD) {
        throw new Refused(`the workflow has ${MAX_UNREAD} unread inputs, and waits for ${this.#waiting().join(", ")}`);
      }
      if (!this.started) log(`the input "${entry.type}" is kept until the input "start" begins the workflow`);
    }

    if (length > MAX_ENTRIES) {
      const where = this.scheduler.waitingAt();
      throw new Stuck(`the journal has ${MAX_ENTRIES} entries; the loop around ${where} needs ctx.restart, or an end`);
    }
    if (length === WARN_ENTRIES) execution.warn("workflow.long_journal", { entries: length, limit: MAX_ENTRIES });
  }

  /**
   * Executes the oldest open ctx.run. The workflow sees the result in the next step, after it is committed.
   * @param {() => void} heartbeat
   */
  async #executeRun(heartbeat) {
    const id = this.execution.find("run");
    if (id === undefined) return;

    let value;
    const timer = setInterval(heartbeat, HEARTBEAT_MS);
    try {
      value = await within({ runOf: this.context }, async () => this.execution.open.get(id)?.fn?.());
    } catch (error) {
      if (error instanceof Stuck) throw error;
      if (!(error instanceof Failure)) throw new RunFailed("", { cause: error });
      this.journal.next = resultEntry(id, "error", null, failureText(error), failure.describe(error));
      return;
    } finally {
      clearInterval(timer);
    }
    this.journal.next = resultEntry(id, "ok", json.encode(value), "");
  }

  #waiting() {
    return this.started ? [...this.execution.open.values()].filter((w) => !w.abandoned).map((w) => w.label) : ["start"];
  }

  /** Returns the reply's state and next. */
  #conclude() {
    const { journal, execution, ending } = this;
    const unread = execution.countUnread();
    if (ending) {
      const done = "result" in ending;
      return {
        state: journal.state({ outcome: done ? ending : { error: ending.error }, unread }),
        next: done ? "done" : "fail",
      };
    }

    if (this.restart) {
      journal.entries = execution.unread.map((entry) => ({ ...entry, ops: undefined, defaults: undefined }));
      journal.changes = [];
      journal.next = { kind: "start", data: this.restart.data, asker: this.asker };
      return { state: journal.state({ waiting: ["restart"], unread }), next: "continue" };
    }

    const state = journal.state({ waiting: this.#waiting(), unread });
    const failed = execution.open.get(execution.find("resume") ?? "");
    if (failed)
      return {
        state,
        next: "continue",
        pause: `the compensation ${failed.name} has failed; resume the run to retry it`,
      };
    return { state, next: execution.find("run") === undefined ? "wait" : "continue" };
  }
}

/**
 * @param {string} op
 * @param {string} status
 * @param {unknown} data
 * @param {string} error
 * @param {unknown} [described] The description of a Failure.
 */
function resultEntry(op, status, data, error, described) {
  if (status === "ok") return { kind: "result", op, status, data };

  const present = json.isObject(described) && Object.keys(described).length > 0;
  return { kind: "result", op, status, error, ...(present && { failure: described }) };
}

/** @param {PromiseLike<unknown>} operation */
function succeeds(operation) {
  return operation.then(
    () => true,
    () => false,
  );
}
