// Interrupts the branches of ctx.gather once a failure seems certain to end the workflow.
//
// A gather throws its error only when all branches have ended, so the workflow cannot fail earlier by itself. A step
// therefore tries out what that error would do; see trial.js. If the workflow would fail, the next entry has the kind DOOMED.
//
// An interruption is a stop that ends when nothing is open any more. The gather then throws its error in a running
// workflow, whose catch and finally blocks can still make calls.

import { warn } from "../base/warnings.js";
import { DOOMED, Gathers, INTERRUPTED, failureOf } from "../workflow/gathers.js";
import { Operation } from "../workflow/scheduler.js";
import { isDoomed } from "./trial.js";

/** @import { Gather } from "../workflow/gathers.js" */

const MESSAGE = /^(publish|send) /;
const ACTION = /^(call|ask|publish|send) /;
const GUESSED =
  "ctx.gather has guessed that a failure ends the workflow; " +
  "declare that with { failFast: true }, or use new App({ strict: true })";

export class PredictingGathers extends Gathers {
  strict = false;
  /** @type {Gather[]} */
  #doomed = [];
  /** @type {Operation | undefined} */
  #interruption;

  get doom() {
    return failureOf(this.#doomed.find(({ operation }) => !operation.done));
  }

  get isDue() {
    return super.isDue || this.doom !== undefined;
  }

  /** @type {Gathers["results"]} */
  results(branches, failFast) {
    const results = () => super.results(branches, failFast);
    const held = this.#doomed.some((gather) => gather.branches === branches) && this.#interruption;
    return held ? held.settled().then(results) : results();
  }

  /**
   * Finds out whether a gather has begun to wait only to throw an error that the workflow will not handle.
   * @param {import("../workflow/step.js").Step} step
   */
  async afterInput(step) {
    const { stopped, canWithdraw, journal, reply } = this.execution;
    if (stopped !== undefined || this.doom || !canWithdraw || this.failing().length === 0) return;

    if (await isDoomed(step.agent.fn, (body) => step.tryOut(body))) {
      journal.next = { kind: DOOMED };
      reply.fields.withdraw = this.#withdrawal();
    }
  }

  afterUndo() {
    this.#interrupt();
  }

  /** The branches continue, but nobody may approve them. */
  afterStep() {
    if (this.doom && this.execution.stopped === undefined) this.execution.reply.fields.withdraw = "unapproved";
  }

  markDoomed() {
    this.#doomed = this.failing();
  }

  /** Returns the reply's field withdraw for the step that dooms the workflow. Only unapproved covers its own calls. */
  #withdrawal() {
    const { execution } = this;
    const hasNewCall = [...execution.open].some(([id, { kind }]) => kind === "call" && execution.isNew(id));
    return !hasNewCall && (this.#hasUndo() || this.#isUntouched()) ? "unstarted" : "unapproved";
  }

  /** Stops the branches of a doomed workflow, unless their later lines may be its only way to clean up. */
  #interrupt() {
    const { execution } = this;
    if (execution.stopped !== undefined || !this.doom) return;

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
      if (scheduler.earlierCancellation) this.interruptedBy = this.doom;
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
