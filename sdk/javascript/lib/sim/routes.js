// Answers a client's requests from a Sim, as a node's routes do.

import { Paused } from "../base/errors.js";
import * as json from "../base/json.js";
import { runName } from "../base/names.js";
import { milliseconds } from "../base/time.js";

/** @import { Request, Response } from "../client/http.js" */
/** @import { Sim } from "./sim.js" */

const TICK = 100; // milliseconds of virtual time by which a wait advances first

export class SimRoutes {
  #sim;
  /** @type {Map<string, Request[]>} Keyed by run. */
  #accepted = new Map();
  /** @type {Promise<unknown>} A Sim takes one action at a time. */
  #last = Promise.resolve();

  /** @param {Sim} sim */
  constructor(sim) {
    this.#sim = sim;
  }

  now() {
    return this.#sim.now.getTime();
  }

  /** @param {Request} request */
  exchange(request) {
    const response = this.#last.then(() => this.#answer(request));
    this.#last = response.catch(() => {});
    return response;
  }

  /**
   * @param {Request} request
   * @returns {Promise<Response>}
   */
  async #answer(request) {
    const { action, agent, run, query, key, body = "" } = request;
    const [accepted, status] = [this.#accepted.get(runName(run)) ?? [], this.#status(run)];
    const foreign = accepted.some((other) => other.agent !== agent);
    if (action !== "inputs" && (!status || foreign)) return [404, { detail: `agent ${agent} has no run ${run}` }];
    if (action === "result") return [200, await this.#await(run, query)];

    const first = accepted.find((other) => other.key === key);
    if (first && !foreign && first.query.type === query.type && first.body === body) return [202, {}];
    if (first) return [409, { detail: `the key ${key} was used for other content` }];
    if (foreign || status === "done" || status === "failed") {
      return [409, { detail: `run ${run} has ended or belongs to another agent` }];
    }

    const data = json.parse(body);
    if (action === "cancel" && !data.force && !this.#sim.state(run)?.postrider_journal) {
      return [409, { detail: `run ${run} handles no cancellation; use force` }];
    }
    const acted =
      action === "cancel"
        ? this.#sim.cancel(run, data.reason, { force: data.force })
        : this.#sim.send(agent, run, query.type, data);
    await acted.catch(ignorePause);
    this.#accepted.set(runName(run), [...accepted, request]);
    return [202, {}];
  }

  /** @param {string} run */
  #status(run) {
    try {
      return this.#sim.status(run);
    } catch {
      return "";
    }
  }

  /**
   * @param {string} run
   * @param {Request["query"]} query
   */
  async #await(run, { wait = "0", until }) {
    for (let left = milliseconds(wait), tick = TICK; ; left -= tick, tick = Math.round(tick * 1.5)) {
      const found = this.#describe(run);
      const unsettled = found.status === "running" || (until && found.status === "needs_operator");
      if (!unsettled || left <= 0) return { ...found, progress: this.#journal(run).progress };
      await this.#sim.advance(`${Math.min(tick, left)}ms`).catch(ignorePause);
    }
  }

  /** @param {string} run */
  #journal(run) {
    const state = this.#sim.state(run);
    return state?.postrider_journal ? state : {};
  }

  /** @param {string} run */
  #describe(run) {
    const sim = this.#sim;
    if (sim.status(run) === "done") return { status: "done", result: this.#journal(run).outcome?.result };

    if (sim.status(run) === "failed") {
      const event = sim.events.findLast((e) => e.type === "workflow.failed" && runName(e.run) === runName(run));
      const { cause = "cancelled", error = sim.error(run), code } = event?.data ?? {};
      return { status: cause === "cancelled" ? cause : "failed", reason: error, cause, code };
    }

    const [cause, reason] = this.#obstacle(run);
    return { status: cause ? "needs_operator" : "running", cause, reason };
  }

  /**
   * @param {string} run
   * @returns {[cause?: string, reason?: string]}
   */
  #obstacle(run) {
    const sim = this.#sim;
    if (sim.status(run) === "paused") return ["paused", `the run is paused: ${sim.error(run)}`];

    const { waiting = ["start"], open = [] } = this.#journal(run);
    const [uncertain, unapproved] = [sim.uncertain, sim.awaitingApproval].map((tools) =>
      tools.find((tool) => waiting.includes(`call ${tool}`)),
    );
    if (uncertain) return ["uncertain", `a call of ${uncertain} is uncertain`];
    if (unapproved) return ["awaiting_approval", `a call of ${unapproved} awaits approval`];

    const letter = sim.deadLetters.findLast((dead) => dead.type === "start" && runName(dead.run) === runName(run));
    if (letter && waiting[0] === "start") return ["dead_start", `the start was refused: ${letter.error}`];

    for (const { child } of open) {
      if (!child || child.agent.includes("@") || !["idle", "paused"].includes(this.#status(child.run))) continue;
      const [cause, reason] = this.#obstacle(child.run);
      if (cause) return [cause, `in a child workflow, ${reason}`];
    }
    return [];
  }
}

/** @param {unknown} error */
function ignorePause(error) {
  if (!(error instanceof Paused)) throw error;
}
