// Executes one function of ctx.run: within a step, or as a job that continues between steps.

import {
  Exhausted,
  Failure,
  MAX_TEXT,
  RunFailed,
  Stuck,
  failureText,
  lastLine,
  logError,
  summary,
} from "../base/errors.js";
import * as json from "../base/json.js";
import { MAX_STATE, leastSize, tooLarge } from "../base/limits.js";
import { callWithin, within } from "../base/scope.js";
import * as failure from "../values/failure.js";
import { typeNotes } from "../values/notes.js";
import { Reading } from "../values/values.js";
import { resultEntry } from "./entries.js";

/** @import { Scope } from "../base/scope.js" */

/**
 * An open ctx.run, with the scope of its function.
 * @typedef {Pick<import("./execution.js").Open, "label" | "fn" | "args" | "retried" | "limit">
 *   & { id: string, agent: string, scope: Scope }} Task
 */

/** @typedef {{ entry?: json.Fields, error?: unknown }} Outcome A result to record, or an error that fails a step. */

const { setTimeout, clearTimeout } = globalThis; // a test may replace them with fakes

const MAX_EXCEPTIONS = 5;
const MAX_START_DELAY = 300; // in seconds

/**
 * Calls a function once, and returns the entry for its result or its Failure.
 * @param {Task} task
 * @param {Scope} scope
 */
export async function execute({ id, agent, label, fn, args }, scope) {
  let value;
  try {
    value = await callWithin(scope, () => fn?.(...json.copy(args)));
    if (scope.misuse) throw scope.misuse;
  } catch (thrown) {
    const error = scope.misuse ?? thrown;
    if (error instanceof Stuck) throw error;
    if (!(error instanceof Failure)) throw new RunFailed("", { cause: error });
    return resultEntry(id, "error", null, failureText(error), failure.describe(error));
  }

  const data = json.encode(value);
  if (leastSize(data) > MAX_STATE) throw new Stuck(tooLarge(`the result of ctx.${label}`, MAX_STATE));
  new Reading(undefined, { data, notes: typeNotes(value) }, "result").audit(`ctx.${label} in ${agent}`);
  return resultEntry(id, "ok", data, "");
}

/**
 * Logs the exception of a function that has the option retry, and returns the entry for the Failure that it becomes.
 * @param {Task} task
 * @param {unknown} cause
 */
export function failureOf(task, cause) {
  logException(task, cause);
  const kind = cause instanceof Error ? cause.constructor.name || cause.name : "Error";
  const code = cause instanceof DOMException ? cause.name : kind;
  const exception = lastLine(cause).slice(0, MAX_TEXT);
  return { ...resultEntry(task.id, "error", null, summary(cause), { code }), exception };
}

/**
 * @param {Task} task
 * @param {unknown} cause
 */
function logException({ scope, label }, cause) {
  within(scope, () => logError(`ctx.${label} has failed: `, cause));
}

/**
 * Sets a timer that does not keep the process alive, and returns a function that cancels it.
 * @param {number} ms
 * @param {() => void} action
 */
export function later(ms, action) {
  const timer = setTimeout(action, ms).unref();
  return () => clearTimeout(timer);
}

export class Job {
  /** @type {Outcome | undefined} */
  outcome;
  /** The size of its result. */
  size = 0;
  /** No reply has deferred the run since the job was started. */
  fresh = true;
  began = performance.now();
  interrupted = false;
  cancelExpiry = () => {};

  #limits;
  /** @type {(() => void) | undefined} Interrupts the current attempt or delay. */
  #stop;

  /**
   * @param {string} request The ID of the request that starts it.
   * @param {import("./jobs.js").Limits} limits
   */
  constructor(request, limits) {
    this.request = request;
    this.#limits = limits;
  }

  interrupt() {
    this.interrupted = true;
    this.#stop?.();
  }

  /**
   * Calls the function until it has an outcome. An interrupted job has none.
   * @param {Task} task
   * @param {number} starts How often the function has been started before.
   * @returns {Promise<Outcome | undefined>}
   */
  async run(task, starts) {
    if (starts > 0) await this.#backOff(Math.min(1.5 ** (starts - 1), MAX_START_DELAY));

    for (let attempt = 1; !this.interrupted; attempt++) {
      const outcome = await (task.limit ? this.#attemptInTurn(task, task.limit) : this.#attempt(task));
      if (this.interrupted) break;
      if (!(outcome.error instanceof RunFailed)) return outcome;

      const { cause } = outcome.error;
      if (task.retried) return { entry: failureOf(task, cause) };

      logException(task, cause);
      if (attempt === MAX_EXCEPTIONS) {
        return { error: new Exhausted(`ctx.${task.label} has failed ${attempt} times: ${summary(cause)}`, { cause }) };
      }
      await this.#backOff(2 ** (attempt - 1));
    }
    return undefined;
  }

  /**
   * The attempt's time limit begins when it has a place.
   * @param {Task} task
   * @param {import("./semaphore.js").Semaphore} limit
   * @returns {Promise<Outcome>}
   */
  async #attemptInTurn(task, limit) {
    const granted = await new Promise((resolve) => (this.#stop = limit.acquire(resolve)));
    if (!granted) return {};

    try {
      this.began = performance.now();
      return this.interrupted ? {} : await this.#attempt(task);
    } finally {
      limit.release();
    }
  }

  /**
   * A function may ignore its signal, so the attempt can end before the function does.
   * @param {Task} task
   * @returns {Promise<Outcome>}
   */
  #attempt(task) {
    const controller = new AbortController();
    const scope = { ...task.scope, signal: controller.signal };
    const abort = (/** @type {Error} */ reason) => within(scope, () => controller.abort(reason));

    return new Promise((resolve) => {
      let cancel = later(this.#limits.attemptMs, () => {
        const cause = new TimeoutError(`ctx.${task.label} has reached its time limit`);
        abort(cause);
        resolve({ error: new RunFailed("", { cause }) });
      });
      this.#stop = () => {
        cancel();
        abort(new DOMException(`ctx.${task.label} was interrupted`, "AbortError"));
        if (this.#limits.graceMs === 0) resolve({});
        else cancel = later(this.#limits.graceMs, () => resolve({}));
      };

      execute(task, scope)
        .then((entry) => resolve({ entry }))
        .catch((error) => resolve({ error: scope.misuse ?? error }))
        .finally(() => cancel());
    }).finally(() => (this.#stop = undefined));
  }

  /** @param {number} seconds The longest delay. */
  async #backOff(seconds) {
    if (this.interrupted || !this.#limits.backsOff) return;

    await new Promise((resolve) => {
      this.#stop = () => resolve(undefined);
      later(Math.random() * seconds * 1000, this.#stop);
    });
  }
}

class TimeoutError extends Error {
  name = "TimeoutError";
}
