// The waits for a workflow's own holds.
//
// A wait asks the device's run, but changes nothing there. So its question is never withdrawn, and an answer that nothing
// waits for is no fault. internal/device/follow.go describes the question and the answer.

import { ASK_PREFIX } from "../agents/effects.js";
import * as time from "../base/time.js";
import { resultEntry } from "./entries.js";

/** @import { Fields } from "../base/json.js" */
/** @import { Execution } from "./execution.js" */

export const HOLD_ANSWER = "reply.hold";

/** @type {Record<string, string>} */
const EVENTS = { confirmed: "confirm", ended: "end" };

/** This exceeds the number of commands that a step can send. */
const HOLDS_PER_STEP = 2 ** 16;

export class Follows {
  /** @type {Map<string, number>} The number of the latest hold on each device's run. It grows across restarts too. */
  #holds = new Map();
  /** @type {Set<string>} */
  #released = new Set();
  #execution;

  /** @param {Execution} execution */
  constructor(execution) {
    this.#execution = execution;
  }

  /** @param {string} run */
  noteHold(run) {
    const next = (this.#holds.get(run) ?? 0) + 1;
    this.#holds.set(run, Math.max(next, this.#execution.journal.entry.step * HOLDS_PER_STEP));
    this.#released.delete(run);
  }

  /** @param {string} run */
  noteRelease(run) {
    this.#released.add(run);
  }

  /**
   * Opens a wait. The waits for the same hold share one question.
   * @param {Fields} question
   * @param {time.Duration | Date} [timeout]
   */
  start(question, timeout) {
    const execution = this.#execution;
    const name = `${question.run} to ${EVENTS[question.type]} the hold`;
    const hold = this.#holds.get(question.run) ?? 0;
    const due = timeout == null ? undefined : time.due(timeout);
    const isAsked = execution.open.values().some((waiting) => waiting.hold === hold && waiting.name === name);

    const { id, operation } = execution.start({ kind: "device", name, hold }, due ? "timeout" : "");
    if (id === undefined) return operation;

    if (!isAsked) {
      const data = { wait: name, hold, released: this.#released.has(question.run) };
      execution.reply.add("commands", { ...question, data, id: ASK_PREFIX + id });
    }
    if (due) execution.setTimer(id, due);
    return operation;
  }

  /**
   * Returns the entry for the newest wait that an answer ends.
   * @param {Fields | null} answer
   */
  read(answer) {
    const { wait, hold, reason = null, error } = answer ?? {};
    const [id] = this.#waits(wait).findLast(([, waiting]) => Number(waiting.hold) <= hold) ?? [];
    return id === undefined ? undefined : resultEntry(id, error ? "error" : "ok", reason, error, { code: reason });
  }

  /**
   * Returns the IDs of the waits that an entry ends: the one that it names, and the older ones of that name.
   * @param {Fields} entry
   */
  endedBy({ op }) {
    const ids = this.#waits(this.#execution.get(op).name).map(([id]) => id);
    return ids.slice(0, ids.indexOf(op) + 1);
  }

  /** @param {string} name */
  #waits(name) {
    return [...this.#execution.open].filter(([, waiting]) => waiting.kind === "device" && waiting.name === name);
  }
}
