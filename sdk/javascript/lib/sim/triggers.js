// The part of a Sim's node that starts workflows for ticks and messages, and finds the waits for a message.

import { overlap } from "../base/topics.js";
import { MESSAGE } from "../workflow/messages.js";
import { keyOf } from "./run.js";

/** @import { Fields } from "../base/json.js" */
/** @import { Input } from "./run.js" */

export class Triggers {
  #node;
  /** @type {Map<string, string>} The key of the latest run for each agent and schedule or topic. */
  #latest = new Map();
  /** @type {Map<string, { agent: string, data: Fields, due: number }>} The ticks that a stopped node holds back. */
  #ticks = new Map();

  /** @param {import("./node.js").SimNode} node */
  constructor(node) {
    this.#node = node;
  }

  /**
   * @param {string} agent
   * @param {Fields} data
   */
  tick(agent, data) {
    const key = `${agent} ${data.schedule}`;
    const missed = (this.#ticks.get(key)?.data.missed ?? -1) + 1;
    this.#ticks.set(key, { agent, data: { ...data, missed }, due: this.#node.now });
    if (this.#node.stopped === undefined) this.releaseTicks();
  }

  releaseTicks() {
    const schedules = this.#node.program.rules("schedule");
    for (const { agent, data, due } of [...this.#ticks.values()].sort((a, b) => a.due - b.due)) {
      const mode = schedules.find((schedule) => schedule.agent === agent && schedule.rule === data.schedule)?.mode;
      if (mode) this.#start(agent, mode, data.schedule, { data, source: "schedule" }, { arrived: due });
    }
    this.#ticks.clear();
  }

  /**
   * @param {import("./broker.js").Delivery} delivery
   * @param {Fields} input What a handler would get.
   * @param {boolean} beforeTimers
   */
  receive({ agent, mode = "start", message: { topic } }, input, beforeTimers) {
    const data = input.id ? { topic, retained: false, json: input.data } : input.data;
    const fields = { data, source: `mqtt:${topic}`, payload: input.payload };
    if (mode !== "listen") {
      if (!this.#node.isDuplicate(`${agent} ${topic}`, input)) this.#start(agent, mode, topic, fields, { topic });
      return;
    }

    let fresh = false;
    for (const run of this.#node.runs.values()) {
      /** @type {Fields[]} */
      const open = (run.agent === agent && !run.ended && run.state?.open) || [];
      const waits = open.filter(({ kind, name }) => kind === "message" && overlap(name, topic)).map(({ id }) => id);
      if (waits.length === 0) continue;
      fresh ||= !this.#node.isDuplicate(`${agent} listen ${topic}`, input);
      if (!fresh) return;

      const offer = { ...fields, type: MESSAGE, data: { ...data, waits } };
      this.#node.arrive({ agent: `${agent}@${run.node}`, run: run.name, fields: offer, topic }, beforeTimers);
    }
  }

  /**
   * @param {string} agent
   * @param {string} mode
   * @param {string} trigger
   * @param {Fields} fields
   * @param {Partial<Input>} details
   */
  #start(agent, mode, trigger, fields, details) {
    const node = this.#node;
    const previous = node.runs.get(this.#latest.get(`${agent} ${trigger}`) ?? "");
    const unfinished = previous && !previous.ended && !previous.state?.outcome;
    if (mode === "start" && unfinished && (previous.step > 0 || previous.inbox.length > 0)) {
      return void node.sim.skipped.push({ agent, trigger });
    }

    const time = new Date(node.now).toISOString().slice(0, 19).replace(/[-:]/g, "").replace("T", "-");
    const input = { agent, run: `${agent.slice(0, 32)}-${time}-${++node.ids}`, fields: { ...fields, type: "start" } };
    this.#latest.set(`${agent} ${trigger}`, keyOf(input));
    node.arrive(input);
    Object.assign(input, details);
  }
}
