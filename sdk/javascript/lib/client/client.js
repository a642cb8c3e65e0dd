// Starts workflows and gets their results, from a program outside the node.

import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { NOT_STARTED } from "../base/codes.js";
import * as json from "../base/json.js";
import { MAX_INPUT } from "../base/limits.js";
import { runName } from "../base/names.js";
import { milliseconds } from "../base/time.js";
import { inProcess } from "../host/program.js";
import { checkOptions, checkStrict, checkText } from "../values/validators.js";
import { prepare } from "./data.js";
import { Http } from "./http.js";

/** @import { Duration } from "../base/time.js" */
/** @import { Request } from "./http.js" */
/** @typedef {string | ((...args: any[]) => unknown)} Target A workflow's name or function. */
/**
 * @typedef {object} Status What has become of a run.
 * @property {"running" | "needs_operator" | "done" | "failed" | "cancelled"} status
 * @property {any} progress
 * @property {any} result
 * @property {string | null} reason
 * @property {string | null} cause
 * @property {any} code
 */

// The wait of one request stays below the usual timeouts of proxies.
const MAX_WAIT = 25_000;

// The timeout for the response to a first attempt. It doubles, so that a large body can pass a slow link.
const PATIENCE = 10_000;

const RETRIED = [0, 408, 500, 502, 503, 504];

/** The method by which a Sim gives a client a replacement for HTTP. */
export const TRANSPORT = Symbol("transport");

/** @typedef {{ [TRANSPORT](): Pick<Http, "now" | "exchange"> }} Sim */

/** A request has not succeeded. If the node has refused it, httpStatus says why. */
export class ClientError extends Error {
  name = "ClientError";

  /**
   * @param {string} message
   * @param {{ run: string, key?: string }} request
   * @param {number} [httpStatus]
   */
  constructor(message, { run, key }, httpStatus) {
    super(message);
    this.run = run;
    this.key = key;
    this.httpStatus = httpStatus;
  }
}

/** The errors about a run that has yet to take its first step. */
const tooEarly = new WeakSet();

/** The node has not answered in time, and may have stored the input. Repeat the call with this run and key. */
export class Unavailable extends ClientError {
  name = "Unavailable";
}

class NoResult extends ClientError {
  /**
   * @param {string} run
   * @param {string} what
   * @param {Status} status
   */
  constructor(run, what, { reason, cause, code, progress }) {
    super(`the run ${run} ${what}${reason ? `: ${reason}` : ""}`, { run });
    this.reason = reason;
    this.cause = cause;
    this.code = code;
    this.progress = progress;
  }
}

/** The run has failed or was cancelled. code is that of its Failure. */
export class RunFailed extends NoResult {
  name = "RunFailed";
}

/** The run cannot finish until a person acts. */
export class NeedsOperator extends NoResult {
  name = "NeedsOperator";
}

/** The run has not ended in time. It continues. */
export class ResultTimeout extends NoResult {
  name = "ResultTimeout";
}

/** A client of a node. A signal ends a call, and does not affect the run. */
export class Client {
  #node;
  #timeout;

  /**
   * timeout limits each call, with its retries. caFile has a CA certificate, as PEM. If JSON would change a value, a
   * client throws before it sends anything.
   * @param {string | URL | Sim} [node]
   * @param {{ token?: string, tenant?: string, caFile?: string, timeout?: Duration, strict?: true }} [options]
   */
  constructor(node = "http://127.0.0.1:8420", options = {}) {
    checkOptions("Client", options, ["token", "tenant", "caFile", "timeout", "strict"]);
    checkStrict("client", options.strict);

    this.#timeout = milliseconds(options.timeout ?? "30s");
    this.#node = isSim(node) ? node[TRANSPORT]() : new Http(String(node), options);
  }

  /**
   * Stores the start, and returns the run's name. A repeat with the same run and data changes nothing.
   * @param {Target} workflow
   * @param {unknown} [data]
   * @param {{ run?: string, key?: string, signal?: AbortSignal }} [options]
   */
  async start(workflow, data = null, options = {}) {
    const { run = randomUUID(), key, signal } = checkOptions("client.start", options, ["run", "key", "signal"]);
    try {
      await this.send(workflow, run, "start", data, { key: key ?? `start:${runName(checkText("run", run))}`, signal });
    } catch (error) {
      if (error instanceof ClientError && error.httpStatus === 409) {
        error.message = `the run ${run} exists, and was not started with this workflow, key and data: ${error.message}`;
      }
      throw error;
    }
    return run;
  }

  /**
   * Stores an input. A repeat with the same idempotency key changes nothing.
   * @param {Target} agent
   * @param {string} run
   * @param {string} type
   * @param {unknown} [data]
   * @param {{ key?: string, signal?: AbortSignal }} [options]
   */
  async send(agent, run, type, data = null, options = {}) {
    const request = newRequest("inputs", agent, run, checkOptions("client.send", options, ["key", "signal"]));
    const body = prepare(data);
    const size = Buffer.byteLength(body);
    if (size > MAX_INPUT) {
      const advice = "keep large data in a file, and pass a reference to it";
      throw new RangeError(`the data has ${size} bytes; the limit is ${MAX_INPUT} (a fixed limit); ${advice}`);
    }
    await this.#retry({ ...request, query: { type: checkText("type", type) }, body });
  }

  /**
   * Waits for the result, as JSON. It throws RunFailed, NeedsOperator or ResultTimeout if there is none.
   * @param {Target} workflow
   * @param {string} run
   * @param {{ timeout?: Duration, waitForOperator?: boolean, signal?: AbortSignal }} [options]
   * @returns {Promise<any>}
   */
  async result(workflow, run, options = {}) {
    checkOptions("client.result", options, ["timeout", "waitForOperator", "signal"]);
    const { timeout, waitForOperator } = options;
    const request = newRequest("result", workflow, run, options);
    if (waitForOperator) request.query.until = "end";

    const deadline = this.#node.now() + (timeout === undefined ? this.#timeout : milliseconds(timeout));
    for (;;) {
      const found = toStatus(await this.#retry(request, deadline, true));
      const { status } = found;
      if (status === "done") return found.result;
      if (status === "failed" || status === "cancelled") throw new RunFailed(run, "has failed", found);
      if (status === "needs_operator" && !waitForOperator) throw new NeedsOperator(run, "needs an operator", found);
      if (this.#node.now() >= deadline) throw new ResultTimeout(run, "has not ended in time", found);
    }
  }

  /**
   * Returns the run's status and progress, without waiting.
   * @param {Target} workflow
   * @param {string} run
   * @param {{ signal?: AbortSignal }} [options]
   */
  async status(workflow, run, options = {}) {
    checkOptions("client.status", options, ["signal"]);
    return toStatus(await this.#retry(newRequest("result", workflow, run, options)));
  }

  /**
   * Requests a cancellation, which needs admin access. Use result to wait for the undo list, which force skips.
   * @param {Target} workflow
   * @param {string} run
   * @param {string} [reason]
   * @param {{ force?: boolean, key?: string, signal?: AbortSignal }} [options]
   */
  async cancel(workflow, run, reason = "", options = {}) {
    const { force = false, ...rest } = checkOptions("client.cancel", options, ["force", "key", "signal"]);
    const request = newRequest("cancel", workflow, run, rest);
    for (let deadline = this.#node.now() + this.#timeout; ; ) {
      try {
        await this.#retry({ ...request, body: json.stringify({ reason, force }) }, deadline);
        return;
      } catch (error) {
        if (!(error instanceof ClientError)) throw error;
        if ([401, 403].includes(error.httpStatus ?? 0)) error.message = `cancel needs admin access: ${error.message}`;
        if (!tooEarly.has(error) || this.#node.now() >= deadline) throw error;
      }

      // Only its first step makes a run cancellable.
      const look = { ...newRequest("result", workflow, run, options), query: { wait: "50ms" } };
      if ((await this.#retry(look, deadline)).status !== "running") deadline = this.#node.now();
    }
  }

  /** @param {Request} request */
  async #retry(request, deadline = this.#node.now() + this.#timeout, waits = false) {
    const { run, key, signal } = request;
    for (let backoff = 50, patience = PATIENCE; ; backoff = Math.min(2 * backoff, 1000)) {
      signal?.throwIfAborted();
      const left = Math.max(Math.ceil(deadline - this.#node.now()), 1);
      const wait = waits ? Math.min(left, MAX_WAIT) : 0;
      if (waits) request.query.wait = `${wait}ms`;

      const [status, body] = await this.#node.exchange(request, Math.min(wait + patience, left + 2000));
      if (status >= 200 && status < 300) return body;

      const problem = body.detail ?? `the response has the status ${status}`;
      if (!RETRIED.includes(status)) {
        const error = new ClientError(problem, request, status);
        if (body.code === NOT_STARTED) tooEarly.add(error);
        throw error;
      }
      if (/CERT|VERIFY/.test(body.code)) throw new ClientError(`${problem}; set a CA certificate as caFile`, request);
      if (problem === "timed out") patience *= 2;

      const delay = Math.min((backoff * (1 + Math.random())) / 2, deadline - this.#node.now());
      if (delay <= 0) {
        const advice = key ? `; to repeat this safely, use ${JSON.stringify({ run, key })}` : "";
        throw new Unavailable(`the node is unavailable: ${problem}${advice}`, request, status || undefined);
      }
      await sleep(delay, null, { signal }).catch(() => {}); // the next round throws the signal's reason
    }
  }
}

/**
 * @param {unknown} node
 * @returns {node is Sim}
 */
function isSim(node) {
  return TRANSPORT in Object(node);
}

/**
 * @param {Request["action"]} action
 * @param {Target} target
 * @param {string} run
 * @param {{ key?: string, signal?: AbortSignal }} options
 * @returns {Request}
 */
function newRequest(action, target, run, { key = randomUUID(), signal }) {
  if (typeof target === "function") {
    const declared = inProcess.flatMap((program) => [...program.agents.values()]);
    const names = new Set(declared.filter((agent) => Object(agent).fn === target).map(({ name }) => name));
    if (names.size !== 1) throw new TypeError("the function is not that of exactly one workflow; give a name instead");
    [target] = names;
  }

  const request = { action, agent: checkText("workflow", target), run: checkText("run", run), query: {}, signal };
  return action === "result" ? request : { ...request, key: checkText("key", key) };
}

/**
 * @param {Record<string, any>} body
 * @returns {Status}
 */
function toStatus({ status, progress = null, result = null, reason = null, cause = null, code = null }) {
  return { status, progress, result, reason, cause, code };
}
