// What an App has declared, as the server and Sim use it.

import { Tools, checkName } from "../agents/tool.js";
import {
  Broken,
  Exhausted,
  Failure,
  Refused,
  RunFailed,
  StepError,
  Stuck,
  detail,
  isExhaustion,
  isTransient,
  lastLine,
  logError,
  readable,
  summary,
} from "../base/errors.js";
import * as json from "../base/json.js";
import { isJournal } from "../base/limits.js";
import { within } from "../base/scope.js";
import { runningLine } from "../base/stack.js";
import { WorkflowAgent } from "../workflow/agent.js";
import { Ignored } from "./ignored.js";

/** @import { HandlerAgent } from "../agents/handler.js" */
/** @import { DeviceAgent } from "../devices/agent.js" */
/** @import { Cache } from "../workflow/cache/cache.js" */

/** @typedef {HandlerAgent | DeviceAgent | WorkflowAgent} AnyAgent */

/** The newest feature of a node that the SDK relies on. */
export const FEATURES = ["cancel_unstarted"];

/** @type {WeakMap<object, Program>} */
export const programs = new WeakMap();

/** @type {Program[]} The programs of all Apps, also from another copy of the SDK. */
export const inProcess = (Object(globalThis)[Symbol.for("postrider.programs")] ??= []);

/** @type {Set<() => unknown>} The server waits for these functions before its process ends. */
export const beforeExit = new Set();

export class Program {
  line = runningLine() ?? "the app";
  served = false;
  ignored = new Ignored();
  /** @type {Map<string, AnyAgent>} */
  agents = new Map();
  /** @type {Set<string>} */
  watched = new Set();

  constructor(version = "") {
    this.version = version;
    this.tools = new Tools(this.agents);
  }

  /** @param {AnyAgent} agent */
  add(agent) {
    if (this.agents.has(agent.name)) throw new TypeError(`there are two agents or workflows named ${agent.name}`);
    this.agents.set(checkName("agent", agent.name), agent);
  }

  check() {
    for (const agent of this.agents.values()) agent.check();
  }

  names() {
    return [...this.agents.keys(), ...this.tools.byName.keys()];
  }

  /** Describes the declarations that cannot take effect, each with its line and a remedy. */
  warnings() {
    const warnings = [...this.ignored.warnings];
    for (const other of this.served ? inProcess : []) {
      const missing = other
        .names()
        .filter((name) => !this.names().includes(name))
        .join(", ");
      const remedy = "create one App in a module of its own, and import that everywhere by the same path";
      if (missing) warnings.push(`${other.line}: this App is not served, so the node lacks ${missing}; ${remedy}`);
    }
    return warnings;
  }

  subscriptions() {
    return [...this.agents.values()].flatMap((agent) => agent.subscriptions());
  }

  /** @param {"schedule" | "connect"} kind */
  rules(kind) {
    return [...this.agents.values()].flatMap((agent) =>
      agent.rules(kind).map((rule) => ({ ...rule, agent: agent.name })),
    );
  }

  /**
   * Answers one request of the agent protocol. A handler's answer is not a promise, which saves time.
   * @param {json.Fields} request
   * @param {() => void} [heartbeat]
   * @param {Cache} [cache] It has parsed the request. Only with it or with revisions may the answer be bytes.
   * @param {import("../workflow/jobs.js").Jobs} [jobs] Needed for a resident request.
   * @returns {string | Promise<string | Buffer[]>}
   */
  step(request, heartbeat = () => {}, cache, jobs) {
    const declared = this.agents.get(request.agent);
    const slot = declared instanceof WorkflowAgent && !request.replay ? cache?.take(request, declared) : undefined;
    const agent = declared ?? this.#formerWorkflow(request);
    const answer = (/** @type {json.Fields} */ fields) => json.stringify({ id: request.id, ...fields });

    // A workflow never gives up an input because of a bug. If it is unattended, it has tried to abort.
    const unattended = request.unattended && agent?.kind !== "workflow";
    const fail = (/** @type {unknown} */ thrown) => {
      const error = readable(thrown);
      const exhausted = isExhaustion(error) || undefined;
      const mismatch = error instanceof Stuck && request.features?.includes("mismatch") ? error.mismatch : undefined;
      const fields = unattended ? unattendedError(error) : attendedError(error, agent);
      return answer({ error: { ...fields, exhausted, mismatch } });
    };

    if (!FEATURES.every((feature) => request.features?.includes(feature))) {
      const code = unattended ? "broken" : "retryable"; // either keeps the input
      return answer({ error: { code, message: "this SDK needs Postrider 0.7.0 or later" } });
    }

    try {
      if (agent === undefined) throw this.#missing(request.agent);
      /** @type {import("../base/scope.js").Scope} */
      const scope = { step: true };
      const fields = within(scope, () => agent.step(request, heartbeat, slot, jobs));
      if (scope.misuse) throw scope.misuse;
      if (!(fields instanceof Promise)) return answer(fields);

      const print = (/** @type {json.Fields} */ reply) => {
        const kept = slot && cache?.keep(request, slot, { id: request.id, ...reply });
        return kept ?? jobs?.revisions?.print(request) ?? answer(reply);
      };
      return fields.then(print).catch(fail);
    } catch (error) {
      return fail(error);
    }
  }

  /** @param {string} agent */
  #missing(agent) {
    return new Broken(`the app has no agent ${agent}; it has ${[...this.agents.keys()].join(", ") || "none"}`);
  }

  /**
   * Stands in for a workflow that was renamed or removed. Its runs cannot replay, but they can abort.
   * @param {json.Fields} request
   */
  #formerWorkflow({ agent, state }) {
    const missing = () => Promise.reject(this.#missing(agent));
    return isJournal(state) ? new WorkflowAgent(agent, undefined, missing, this.tools) : undefined;
  }
}

/**
 * Describes a failed step of an unattended agent. It prints nothing, because the node logs at a bounded rate.
 * @param {unknown} error
 */
function unattendedError(error) {
  if (!(error instanceof StepError)) {
    const code = isTransient(error) || isExhaustion(error) ? "retryable" : "terminal";
    return { code, message: summary(error), detail: detail(error) };
  }

  const origin = error.cause ?? error;
  return {
    code: error instanceof Broken ? "broken" : "terminal",
    message: error.summary,
    detail: origin instanceof StepError ? origin.message : detail(origin),
  };
}

/**
 * @param {unknown} error
 * @param {AnyAgent} [agent]
 */
function attendedError(error, agent) {
  if (error instanceof Refused && error.cause instanceof Failure) {
    logError("", error.cause, lastLine);
    return { code: "terminal", message: error.message, detail: detail(error.cause) };
  }
  if (error instanceof Refused) return { code: "terminal", message: error.message };
  if (error instanceof Exhausted) return { code: "pause", message: error.message, detail: detail(error.cause) };
  if (error instanceof Stuck) return { code: "pause", message: error.message };

  // A workflow is deterministic, so a retry could not help it.
  const code = agent?.kind === "workflow" && !(error instanceof RunFailed) ? "pause" : "retryable";
  const bug = error instanceof RunFailed ? error.cause : error;
  logError("", bug, lastLine);
  return { code, message: summary(bug), detail: detail(bug) };
}
