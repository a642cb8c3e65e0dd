// Interrupts the branches of ctx.gather once a failure seems certain to end the workflow.
//
// A gather throws its error only when all branches have ended, so the workflow cannot fail earlier by itself. A step
// therefore tries out what that error would do; see trial.js. If the workflow would fail, the next entry has the kind WILL_FAIL.
//
// An interruption is a stop that ends when nothing is open any more. The gather then throws its error in a running
// workflow, whose catch and finally blocks can still make calls.

import { warn } from "../base/warnings.js";
import { Gathers, INTERRUPTED, WILL_FAIL, failureOf } from "../workflow/gathers.js";
import { Operation } from "../workflow/scheduler.js";
import { willFail } from "./trial.js";

/** @import { Gather } from "../workflow/gathers.js" */

const MESSAGE = /^(publish|send) /;
const ACTION = /^(call|ask|publish|send) /;
const GUESSED =
  "ctx.gather has guessed that a failure ends the workflow; " +
  "declare that with { failFast: true }, or use new App({ strict: true })";

export class PredictingGathers extends Gathers {
  strict = false;
  /** @type {Gather[]} */
  #unhandled = [];
  /** @type {Operation | undefined} */
  #interruption;

  get predictedFailure() {
    return failureOf(this.#unhandled.find(({ operation }) => !operation.done));
  }

  get isDue() {
    return super.isDue || this.predictedFailure !== undefined;
  }

  /** @type {Gathers["results"]} */
  results(branches, failFast) {
    const results = () => super.results(branches, failFast);
    const interruption = this.#unhandled.some((gather) => gather.branches === branches) && this.#interruption;
    return interruption ? interruption.settled().then(results) : results();
  }

  /**
   * Finds out whether a gather has begun to wait only to throw an error that the workflow will not handle.
   * @param {import("../workflow/step.js").Step} step
   */
  async afterInput(step) {
    const { stopped, canWithdraw, journal, reply } = this.execution;
    if (stopped !== undefined || this.predictedFailure || !canWithdraw || this.failing().length === 0) return;

    if (await willFail(step.agent.fn, (body) => step.tryOut(body))) {
      journal.next = { kind: WILL_FAIL };
      reply.fields.withdraw = this.#withdrawal();
    }
  }

  afterUndo() {
    this.#interrupt();
  }

  /** The branches continue, but nobody may approve them. */
  afterStep() {
    if (this.predictedFailure && this.execution.stopped === undefined) this.execution.reply.fields.withdraw = "unapproved";
  }

  markUnhandled() {
    this.#unhandled = this.failing();
  }

  /** Returns the reply's field withdraw for the step that finds the failure. Only unapproved covers its own calls. */
  #withdrawal() {
    const { execution } = this;
    const hasNewCall = [...execution.open].some(([id, { kind }]) => kind === "call" && execution.isNew(id));
    return !hasNewCall && (this.#hasUndo() || this.#isUntouched()) ? "unstarted" : "unapproved";
  }

  /** Stops the branches of a workflow that will fail, unless their later lines may be its only way to clean up. */
  #interrupt() {
    const { execution } = this;
    if (execution.stopped !== undefined || !this.predictedFailure) return;

    const acting = [...execution.open.values()].some(({ kind, child }) => ["call", "ask"].includes(kind) && !child);
    if (!execution.journal.adopt("interrupt", this.#hasUndo() || (!acting && this.#isUntouched()))) return;
    execution.warn("workflow.interrupted", { operations: execution.open.size });
    warn(GUESSED);
    this.#interruption = new Operation(execution.scheduler);
    execution.stop(INTERRUPTED);
  }

  /** Begins or ends an interruption. It is called when all code waits. */
  async advance() {
    const { execution } = this;
    const { scheduler } = execution;
    await super.advance();
    this.#interrupt();
    if (!this.#interruption) return;

    await scheduler.run();
    if (execution.open.size > 0) return;

    if (execution.stopped === INTERRUPTED) {
      if (scheduler.earlierCancellation) this.interruptedBy = this.predictedFailure;
      execution.resume();
    }
    this.#interruption.resolve(undefined);
    this.#interruption = undefined;
    await scheduler.run();
  }

  /** Reports whether the workflow relies on its undo list. An unattended one has nothing else. */
  #hasUndo() {
    return this.execution.undo.length > 0 || this.execution.unattended;
  }

  /** Reports whether nothing has acted before the gather, and the other branches are still at their first wait. */
  #isUntouched() {
    const { open, journal } = this.execution;
    const { entry: start } = /** @type {Gather} */ (this.all.find(({ operation }) => !operation.done));
    const earlier = journal.entries.slice(0, journal.entries.indexOf(start));
    return (
      [...open.keys()].every((id) => id.startsWith(start.tag)) &&
      !start.ops?.some((/** @type {string} */ op) => MESSAGE.test(op)) &&
      !earlier.flatMap(({ ops = [] }) => ops).some((op) => ACTION.test(op))
    );
  }
}
