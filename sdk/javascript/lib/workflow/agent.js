// A workflow as an agent. It answers each request with a step, or gives up the code and performs the stored undo list.

import { askerOf } from "../agents/effects.js";
import { readTriggers } from "../agents/subscription.js";
import { REFUSED_REPLY } from "../base/codes.js";
import {
  Diverged,
  MAX_TEXT,
  Misled,
  Refused,
  RunFailed,
  StepError,
  Stuck,
  lastLine,
  logError,
  readable,
  summary,
} from "../base/errors.js";
import { watchSideEffects } from "../base/guard.js";
import * as json from "../base/json.js";
import { ADVICE, MAX_STATE } from "../base/limits.js";
import { Step } from "./step.js";
import { SKIP_UNDO, failedUndo } from "./undo.js";

/** @import { Workflow } from "./context.js" */

// After this many failed attempts of a step, such as crashes or timeouts, the code is not executed again.
const ATTEMPTS_WITH_INPUT = 3;
const ATTEMPTS_OF_RUN = 5;

export class WorkflowAgent {
  kind = "workflow";
  pure = false;
  declaration = new Error();
  /** @type {Set<string>} The lines with side effects that this process has logged. */
  warned = new Set();

  /**
   * @param {string} name
   * @param {import("../values/validators.js").Validator | undefined} validator
   * @param {(ctx: Workflow, data: any) => unknown} fn
   * @param {import("../agents/tool.js").Tools} tools
   * @param {import("../agents/subscription.js").WorkflowOptions} [options]
   */
  constructor(name, validator, fn, tools, options = {}) {
    if (typeof fn !== "function" || fn.length > 2) {
      throw new TypeError(`the workflow ${name} must be an async function that takes (ctx) or (ctx, data)`);
    }
    this.name = name;
    this.validator = validator;
    this.fn = fn;
    this.concurrent = options.concurrent ?? false;
    /** Counts the executions of the function from its first line. */
    this.starts = 0;
    this.tools = tools;
    this.unattended = options.unattended;
    this.triggers = readTriggers(options);
    this.example = options.example == null ? undefined : json.encode(options.example);
  }

  check() {}

  /** @returns {json.Fields[]} */
  inputs() {
    return [{ type: "start", needs_data: this.validator !== undefined || this.fn.length > 1, example: this.example }];
  }

  /**
   * Returns what validates the commands of a type. That of a receive is not known in advance.
   * @param {string} [type]
   */
  readerOf(type) {
    return type === "start" ? { validator: this.validator } : undefined;
  }

  /**
   * @param {string} kind
   * @returns {import("../agents/subscription.js").Rule[]}
   */
  rules(kind) {
    const { schedules, mode } = this.triggers;
    return kind === "schedule" ? schedules.map((rule) => ({ rule, mode })) : [];
  }

  /** @returns {import("../agents/subscription.js").Subscription[]} */
  subscriptions() {
    const { topics, listen, mode, options } = this.triggers;
    return [
      ...topics.map((filter) => ({ filter, agent: this.name, mode, ...options })),
      ...listen.map((filter) => ({ filter, agent: this.name, mode: "listen" })),
    ];
  }

  /**
   * @param {json.Fields} request
   * @param {() => void} heartbeat
   * @param {import("./cache/cache.js").Slot} [slot]
   * @param {import("./jobs.js").Jobs} [jobs]
   */
  async step(request, heartbeat, slot, jobs) {
    if (request.replay === "step") {
      throw new Stuck(`${this.name} is now a workflow, but the run was recorded by another kind of agent`);
    }

    watchSideEffects();
    if (request.replay) return await check(new Step(this, request), heartbeat);

    let repeated = false;
    const kept = slot?.resume(request);
    if (slot && kept) {
      try {
        const reply = await take(kept, heartbeat);
        repeated = slot.needsCheck(request.state.journal.length);
        if (!repeated) return final(kept, reply);
      } catch (error) {
        if (!(error instanceof Diverged)) throw error;
      }
    }

    const step = new Step(this, request);
    step.repeated = repeated;
    if (step.execution.overlaps) step.jobs = jobs;
    slot?.begin(step);
    return final(step, await take(step, heartbeat));
  }
}

/**
 * Returns the reply to a check, or throws if the code cannot continue the run.
 * @param {Step} step
 * @param {() => void} heartbeat
 */
async function check(step, heartbeat) {
  await step.check(heartbeat);
  const warns = step.request.features.includes("check_warning") && !step.lifecycle.ending;
  const warnings = warns ? step.execution.signatures.warnings : [];
  return json.withoutEmpty({ events: warnings.map((data) => ({ type: "workflow.check_warning", data })) });
}

/**
 * Returns the reply of a step that this process will not take again.
 * @param {Step} step
 * @param {json.Fields} reply
 */
function final(step, reply) {
  for (const action of step.execution.whenFinal.splice(0)) action();
  step.jobs?.revisions?.offer(step, reply);
  return reply;
}

/**
 * @param {Step} step
 * @param {() => void} heartbeat
 */
function take(step, heartbeat) {
  const mayAbort = step.request.unattended || step.journal.aborted || step.cancellation;
  return mayAbort ? stepOrAbort(step, heartbeat) : step.take(heartbeat);
}

/**
 * Takes a step of a run that must not wait for other code.
 * @param {Step} step
 * @param {() => void} heartbeat
 */
async function stepOrAbort(step, heartbeat) {
  const { request, journal, execution } = step;
  const failures = (request.attempt ?? 1) - 1;
  const refused = failures > 0 && request.last_error_code === REFUSED_REPLY;
  const limit = request.input === null ? ATTEMPTS_OF_RUN : ATTEMPTS_WITH_INPUT;
  if (failures >= limit && journal.leftover) {
    return abort(step, new Stuck(`a step has failed ${failures} times`), journal.leftover, { singly: refused });
  }

  // Otherwise any cleanup is in the code, which a person can still fix.
  const mayAbort = () => execution.unattended || step.before?.undo.length || execution.registered.length;

  let reply;
  try {
    reply = await step.take(heartbeat, refused);
    if (refused && !step.isTurn && mayAbort()) throw new Stuck("the node has refused the effects of a step");
  } catch (error) {
    if (error instanceof Diverged) throw error;

    const { before } = step;
    if (!before && journal.leftover) return abort(step, error, journal.leftover, { singly: refused });
    if (!before || step.isTurn || !mayAbort()) throw error;
    if (error instanceof Refused || (error instanceof RunFailed && failures < limit)) throw error;

    before.undo = [...before.undo, ...execution.registered].filter((undo) => !execution.withdrawnUndos.has(undo));
    const effects = refused || execution.compensating ? {} : step.reply.sent();
    return abort(step, error, before, { effects, singly: refused });
  }

  if (step.isTurn || execution.stopped === undefined) return reply;

  journal.text.print(reply.state);
  if (journal.text.size <= MAX_STATE) return reply;
  if (step.lifecycle.ending) return { ...reply, state: { ...reply.state, inherited: undefined, journal: [] } };
  const full = new Stuck(`the state has reached its size limit; ${ADVICE}`);
  return abort(step, full, execution.leftover(), { effects: step.reply.fields, inputApplied: true });
}

/**
 * Replaces a failed step with one that keeps the given effects, and begins to finish the leftover.
 * @param {Step} failed
 * @param {unknown} thrown
 * @param {import("./journal.js").Leftover} leftover
 */
function abort(failed, thrown, leftover, { effects = {}, singly = false, inputApplied = false }) {
  const { request, cancellation } = failed;
  const error = readable(thrown);
  const cause = error instanceof StepError || error instanceof RunFailed ? error.cause : error;
  if (!(error instanceof StepError)) logError("", cause);

  // The list would otherwise begin with the item that the operator has skipped.
  const skips = !inputApplied && request.input?.type === SKIP_UNDO && failedUndo(request.state) !== undefined;
  const skipped = skips ? leftover.undo.at(-1) : undefined;
  if (skipped) leftover = { ...leftover, undo: leftover.undo.slice(0, -1), not_undone: true };

  const entry = json.withoutEmpty({
    kind: "abort",
    cause: cancellation ? "cancelled" : "bug",
    error: cancellation ?? reason(error),
    exception: cause === undefined ? undefined : lastLine(cause).slice(0, MAX_TEXT),
    asker: failed.starts ? askerOf(request.input) : failed.journal.asker,
    singly,
    ...leftover,
  });

  const step = new Step(failed.agent, inputApplied || failed.starts ? { ...request, input: null } : request);
  if (size(request.state) + size(entry) > MAX_STATE / 2) step.journal.clear(); // the earlier steps still have them
  step.jobs = failed.jobs;
  const { progress, usage, newUsage } = failed.journal;
  Object.assign(step.journal, { progress, usage, newUsage });
  if (error instanceof Misled) reportUnsent(step, effects);
  else step.reply.fields = effects;

  step.execution.warn("workflow.aborted", { reason: reason(error) });
  if (request.state?.unread) step.execution.warn("workflow.unread", request.state.unread); // a replay forgets them from now on
  if (skipped) step.execution.warn("workflow.undo_skipped", { operation: skipped.name });
  return step.abort(entry, failed.execution.registered.length > 0);
}

/**
 * @param {Step} step
 * @param {json.Fields} effects
 */
function reportUnsent({ execution }, { messages = [], commands = [] }) {
  for (const { topic, agent, type } of [...messages, ...commands]) {
    execution.warn("workflow.not_sent", { operation: topic ? `publish ${topic}` : `send ${agent} ${type}` });
  }
}

/**
 * Describes an error without user data, and without the advice for a paused run.
 * @param {unknown} error
 */
function reason(error) {
  if (error instanceof StepError) return error.message.replace(/; [^;]*resume the run$/, "");
  return summary(error instanceof RunFailed ? error.cause : error);
}

/** @param {unknown} value */
function size(value) {
  return Buffer.byteLength(json.stringify(value));
}
