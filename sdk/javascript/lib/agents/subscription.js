// Subscriptions, the options that say which of their messages are stale, and the triggers of a workflow.

import { inspect } from "node:util";
import { milliseconds } from "../base/time.js";
import { checkFilter } from "../base/topics.js";

/**
 * The fields have the names of the declaration, which omits those that are undefined.
 * @typedef {{ max_age_ms?: number, latest?: true, retained?: boolean }} Options
 */

/**
 * That of a workflow has no run, but the mode start, overlap or listen.
 * @typedef {{ filter: string, agent: string, run?: string, mode?: string } & Options} Subscription
 */

/** @typedef {{ rule: string, run?: string, mode?: string }} Rule A schedule or a connect trigger. */

/**
 * @typedef {object} WorkflowOptions
 * @property {boolean} [unattended] No failure waits for a person. A call whose outcome is unknown throws Uncertain.
 *   After a bug or a mismatch, the run performs its undo list and fails.
 * @property {boolean} [concurrent] The runs may share a process as the tasks of any async program do, so the function
 *   keeps a run's data in local variables. Many such runs stay in memory between their steps, which saves replays.
 *   The functions of ctx.run overlap, and a timeout or a cancellation aborts their ctx.signal.
 * @property {string | readonly string[]} [schedule] Each tick starts a new run, whose data is the tick.
 * @property {string | readonly string[]} [topic] Each message on these MQTT filters starts a new run with its payload.
 * @property {boolean} [overlap] Starts a run even while the previous one of that schedule or topic is unfinished.
 *   Otherwise that start is skipped. A topic requires true or false.
 * @property {import("../base/time.js").Duration} [maxAge] A message that has waited for longer starts no run.
 * @property {string | readonly string[]} [listen] The MQTT filters within which ctx.message can wait.
 * @property {unknown} [example] The data of a start, for the command that postrider dev suggests.
 */

export const OPTIONS = ["maxAge", "latest", "retained"];

/**
 * @param {{ maxAge?: unknown, latest?: unknown, retained?: unknown }} trigger
 * @returns {Options}
 */
export function readOptions({ maxAge, latest = false, retained }) {
  if (typeof latest !== "boolean") throw new TypeError(`latest must be true or false, not ${inspect(latest)}`);
  if (retained !== undefined && typeof retained !== "boolean") {
    throw new TypeError(`retained must be true for a state or false for an event, not ${inspect(retained)}`);
  }
  return { max_age_ms: maxAge == null ? undefined : maxAgeMs(maxAge), latest: latest || undefined, retained };
}

/** @param {WorkflowOptions} options */
export function readTriggers({ schedule, topic, listen, overlap, maxAge }) {
  if (overlap !== undefined && typeof overlap !== "boolean") {
    throw new TypeError(`overlap must be true or false, not ${inspect(overlap)}`);
  }
  if (overlap && schedule == null && topic == null) throw new TypeError("overlap applies only to schedule and topic");
  if (maxAge != null && topic == null) {
    throw new TypeError("maxAge applies only to topic; for a schedule, check ctx.late");
  }

  const triggers = {
    schedules: [...new Set(texts("schedule", schedule).map((spec) => spec.trim().replace(/\s+/g, " ")))],
    topics: texts("topic", topic),
    listen: texts("listen", listen),
    mode: overlap ? "overlap" : "start",
    options: readOptions({ maxAge }),
  };
  [...triggers.topics, ...triggers.listen].forEach(checkFilter);

  if (topic != null && overlap === undefined) {
    throw new TypeError(
      "topic needs the choice of overlap. With overlap: true, every message starts a run, as an order should. " +
        "With overlap: false, a message is dropped while the previous run of its topic is unfinished, as a second " +
        `press of a button should be.${schedule == null ? "" : " The choice also applies to the schedule."}`,
    );
  }
  return triggers;
}

/**
 * @param {string} option
 * @param {string | readonly string[]} [value]
 */
function texts(option, value) {
  const all = [value ?? []].flat();
  if (all.every((text) => typeof text === "string" && text.trim())) return [...new Set(all)];
  throw new TypeError(`${option} must be a string that is not empty, or a list of them, not ${inspect(value)}`);
}

/** @param {unknown} maxAge */
function maxAgeMs(maxAge) {
  let age;
  try {
    age = milliseconds(maxAge);
  } catch (error) {
    throw new TypeError(`maxAge: ${Object(error).message}`);
  }
  if (age < 1) throw new RangeError(`maxAge must be at least 1ms, not ${inspect(maxAge)}; omit it for no limit`);
  return Math.round(age);
}
