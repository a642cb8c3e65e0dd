// A workflow's function from its start to its end: a result, a restart, or the undo list and a failure.

import { ANSWER, CANCEL_ANSWER, FAILED_ANSWER } from "../agents/effects.js";
import { Cancelled, Failure, Refused, Restart, Timeout, Uncertain, Untraced, isExpected } from "../base/errors.js";
import * as json from "../base/json.js";
import { location, synchronousLocation } from "../base/stack.js";
import * as failure from "../values/failure.js";
import { Invalid } from "../values/validators.js";
import { Workflow } from "./context.js";
import { noteNewRun } from "./edits/conversions.js";
import { INTERRUPTED } from "./gathers.js";
import { FOREIGN_AWAIT, Withdrawn } from "./scheduler.js";
import { performUndo } from "./undo.js";

export class Lifecycle {
  started = false;
  returned = false;
  /** @type {json.Fields | undefined} */
  asker;
  /** @type {string | undefined} */
  topic;
  /** @type {{ result: unknown } | { cause: string, error: string, code?: unknown } | undefined} How the run has ended. */
  ending;
  /** @type {Restart | undefined} */
  restart;

  /** @type {Error | undefined} What the function has thrown. */
  error;
  /** @type {json.Fields | undefined} */
  #failedAnswer;
  /** @type {json.Fields | undefined} */
  #resultTypes;
  #succeeding = false;

  /**
   * @param {import("./agent.js").WorkflowAgent} agent
   * @param {json.Fields} request
   * @param {import("./execution.js").Execution} execution
   */
  constructor(agent, request, execution) {
    this.agent = agent;
    this.request = request;
    this.execution = execution;
    this.journal = execution.journal;
    this.scheduler = execution.scheduler;
    this.context = new Workflow(request, execution, agent.tools, agent.triggers.listen);
    this.scheduler.context = this.context;
    this.scheduler.nextId = () => this.journal.nextId;
    this.asker = this.journal.asker;
  }

  /**
   * Applies an entry, and runs the code until all of it waits.
   * @param {json.Fields} entry
   * @param {boolean} live
   */
  async apply(entry, live) {
    const { execution, scheduler } = this;
    scheduler.flow.untraced = false;
    this.journal.begin(entry, live);
    execution.gathers.begin(entry);
    if (entry.kind === "start") this.#start(entry);
    else if (entry.kind === "abort") this.#finishLeftover(entry).catch((bug) => scheduler.halt(bug));
    else execution.apply(entry);
    if (entry.kind === "cancel" && !this.started) this.#fail(new Cancelled(execution.stopped));

    await scheduler.run();
    if (execution.gathers.isDue) await execution.gathers.advance();
    if (execution.stopped === undefined || this.#succeeding) execution.races.check(this.restart !== undefined);
  }

  /** @param {json.Fields} entry */
  #start(entry) {
    const { validator, fn } = this.agent;
    let data;
    try {
      data = this.execution.read(validator, entry, "start").take();
    } catch (error) {
      if (!(error instanceof Invalid)) throw error;
      if (this.journal.live && this.request.input !== null) throw new Refused(`invalid input: ${error.message}`);
      throw this.journal.mismatch(this.scheduler.waitingAt(), `refuses its start data (${error.message})`);
    }

    if (this.journal.live) noteNewRun(this.agent.tools, this.journal);
    this.started = true;
    this.asker = entry.asker;
    this.topic = entry.topic;
    Object.assign(this.context, { topic: entry.topic ?? "", late: entry.late_ms ?? 0 });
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
      error ??= execution.gathers.interruptedBy; // the branches have not done their work
    } catch (thrown) {
      if (!isExpected(thrown)) throw thrown;
      error = thrown;
    }

    this.returned = true;
    const passedOn = result === undefined && (error instanceof Cancelled || scheduler.failures.has(error));
    if (!passedOn) execution.checkSwallowed();
    const where = () => location(error) ?? `the end after ${scheduler.waitingAt()}`;
    if (error instanceof Restart) {
      scheduler.restarting = undefined;
      execution.record("restart", where);
      await execution.branches.drain();
      if (execution.stopped !== undefined) return this.#compensate(new Cancelled(execution.stopped));
      if (execution.gathers.interruptedBy) return this.#compensate(execution.gathers.interruptedBy);
      const refusal = await this.#finishBranches();
      if (refusal) return this.#compensate(refusal);
      this.restart = error;
    } else if (error instanceof Error) {
      // A race passes on the Cancelled of an interrupted member before the gather throws.
      const cause =
        (error instanceof Cancelled && execution.stopped === INTERRUPTED && execution.gathers.predictedFailure) || error;
      this.error = cause;
      execution.record("fail", where);
      await this.#compensate(cause);
    } else {
      execution.record("return", where);
      const refusal = (await this.#finishBranches()) ?? scheduler.fatal;
      if (refusal) {
        this.#succeeding = false;
        execution.record("fail", where);
        return this.#compensate(refusal);
      }
      this.ending = { result: result?.data };
      this.#resultTypes = result?.types;
    }
  }

  /**
   * @param {unknown} result
   * @returns {{ data: unknown, types?: json.Fields }}
   */
  #encodeResult(result) {
    try {
      return this.asker ? this.execution.reply.pack(result, { agent: this.asker.agent }) : { data: json.encode(result) };
    } catch (error) {
      if (!(error instanceof TypeError) || synchronousLocation(error) !== undefined) throw error;
      throw new Untraced(`the workflow's result after ${this.scheduler.promisedAt()} is invalid: ${error.message}`);
    }
  }

  /** Returns an error if the run must not succeed without the work of a cancelled branch. */
  async #finishBranches() {
    const { branches, gathers } = this.execution;
    this.#succeeding = this.execution.stopped === undefined;
    await branches.drain();

    const refusal = gathers.interruptions.cutShort && (await gathers.interruptions.confirm());
    if (refusal) {
      this.#succeeding = false;
      return refusal;
    }
    branches.cutOff();
    await branches.drain();
    return undefined;
  }

  /** @param {json.Fields} abort */
  async #finishLeftover({ asker, cause, error, undo = [], open = [], singly, not_undone }) {
    const { execution } = this;
    this.started = this.returned = true;
    this.asker = asker;
    execution.reply.limit = Infinity; // the node's refusal makes the next attempt perform the list singly
    execution.undo = [...undo];
    execution.allUndos = [...undo];
    if (not_undone) execution.incomplete = true;

    let started;
    for (const stored of open) {
      const { operation } = execution.reopen(stored);
      if (stored.kind === "call" && stored.compensation) started = operation;
      else execution.branches.track(stored.name, operation);
    }
    await this.#compensate(new Failure(error), cause, { started, singly });
  }

  /**
   * @param {Error} error
   * @param {string} [cause]
   * @param {import("./undo.js").UndoOptions} [options]
   */
  async #compensate(error, cause, options = {}) {
    const { execution } = this;
    execution.fail(cause === "cancelled" ? error.message : "the workflow has failed");
    await execution.branches.drain();

    await performUndo(execution, options);
    this.#fail((error instanceof Cancelled && this.scheduler.fatal) || error, cause);
  }

  /**
   * @param {Error} error
   * @param {string} [cause]
   */
  #fail(error, cause = causeOf(error)) {
    const answer = failure.answer(error);

    // A Failure would tell the parent that nothing is left of the child's work, so that it may start another.
    this.#failedAnswer = this.execution.incomplete ? failure.answer(new Uncertain(answer.error)) : answer;
    this.ending = { cause, error: answer.error, code: Object(error).code == null ? undefined : answer.failure?.code };
  }

  announceEnd() {
    const { ending, execution } = this;
    const { reply } = execution;
    if (ending || this.restart) {
      for (const failure of new Set(this.scheduler.unawaited)) execution.branches.warnUnawaited("branch", failure);
      if (Object(ending).cause !== "cancelled") execution.branches.warnForgotten();
      execution.takes.end(!ending);
    }
    if (!ending) return;

    if ("result" in ending) {
      reply.answer(this.asker, ANSWER, ending.result, this.#resultTypes);
      reply.emit("workflow.done", ending.result);
    } else {
      const isWithdrawn = this.error instanceof Withdrawn && execution.gathers.noApprovals && !execution.incomplete;
      if (isWithdrawn) reply.answer(this.asker, CANCEL_ANSWER, { confirmed: true });
      else reply.answer(this.asker, FAILED_ANSWER, this.#failedAnswer);
      reply.emit("workflow.failed", ending);
    }
  }

  /** If the code waits for no open operation, then no input could ever wake it. */
  checkProgress() {
    if (!this.started || this.ending || this.restart) return;

    const { gathers, stopped } = this.execution;
    const awaitsAll = this.returned || this.scheduler.fatal || (gathers.predictedFailure && stopped !== undefined);
    for (const { operation } of this.execution.open.values()) if (awaitsAll || operation.waiters > 0) return;
    throw new Untraced(`after ${this.scheduler.promisedAt()}: ${FOREIGN_AWAIT}`);
  }
}

/** @param {Error} error */
function causeOf(error) {
  if (error instanceof Cancelled) return "cancelled";
  if (error instanceof Uncertain) return "uncertain";
  return error instanceof Timeout ? "timeout" : "failure";
}
