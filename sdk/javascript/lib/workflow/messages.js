// The MQTT messages that start a workflow or end its waits.

import { shorten, summary } from "../base/errors.js";
import * as json from "../base/json.js";
import { checkFilter, covers } from "../base/topics.js";
import { warn } from "../base/warnings.js";
import { Invalid, checkText } from "../values/validators.js";

/** @import { Execution, Open } from "./execution.js" */

export const MESSAGE = "workflow.message";

/**
 * Describes why a wait could never get a message.
 * @param {string} topic
 * @param {string[]} listen
 */
export function uncovered(topic, listen) {
  checkFilter(checkText("topic", topic));
  if (listen.some((filter) => covers(filter, topic))) return undefined;
  return `no listen filter of the workflow covers ${topic}; add one to its option listen`;
}

/**
 * Returns what a start entry keeps of the schedule or the message that has caused it.
 * @param {json.Fields} request
 */
export function triggerOf({ input, late_ms }) {
  const message = input.source?.startsWith("mqtt:") ? contentOf(input) : undefined;
  return message || input.source === "schedule" ? { ...message, late_ms: late_ms || undefined } : {};
}

/**
 * Returns the entry for a message, or undefined if no wait takes it. A replay follows the entry, and calls no match.
 * @param {Execution} execution
 * @param {json.Fields} input
 */
export function offer(execution, input) {
  const content = contentOf(input);
  if (!content || !Array.isArray(input.data.waits)) return undefined;

  const [offered, waits] = [new Set(input.data.waits), /** @type {string[]} */ ([])];
  let error;
  for (const [id, waiting] of execution.open) {
    if (waiting.kind !== "message" || !offered.has(id)) continue;
    try {
      const { validator, match = () => true } = waiting;
      const matches = match(resultOf(waiting, content, execution.read(validator, json.copy(content), id).value));
      if (typeof Object(matches).then === "function") throw new Invalid("match must not return a promise");
      if (matches) waits.push(id);
    } catch (thrown) {
      // A device's odd payload must not pause the run, whose timeout may raise an alarm.
      error ??= thrown instanceof Invalid ? shorten(thrown.message) : summary(thrown);
    }
  }
  if (waits.length > 0) return { kind: "message", waits, ...content };

  if (error) {
    warn(`ctx.message ignores a message: ${error}`);
    execution.reply.emit("workflow.message_rejected", { topic: content.topic, error });
  }
  return undefined;
}

/**
 * Ends the waits that have taken a message.
 * @param {Execution} execution
 * @param {json.Fields} entry
 */
export function deliver(execution, entry) {
  for (const id of entry.waits) {
    const waiting = execution.open.get(id);
    if (!waiting) throw execution.journal.mismatch(execution.scheduler.waitingAt(), "does not wait for this message");
    try {
      const payload = execution.read(waiting.validator, entry, id).take();
      execution.takes.add(waiting.operation, entry, waiting.label);
      execution.close(id).resolve(resultOf(waiting, entry, payload));
    } catch (error) {
      throw error instanceof Invalid ? execution.inputs.rejection(error) : error;
    }
  }
}

/**
 * Returns the fields of an entry for an input that has a message.
 * @param {json.Fields} input
 */
function contentOf({ data: message, payload }) {
  const encoding = ["json", "text", "base64"].find((key) => key in Object(message));
  if (!encoding || typeof message.topic !== "string") return undefined;

  const [data, text] = [message[encoding], message.text ?? payload];
  const differs = encoding === "json" && text !== json.stringify(data);
  return { topic: message.topic, encoding, data, text: differs ? text : undefined };
}

/**
 * @param {Open} waiting
 * @param {json.Fields} entry
 * @param {unknown} payload
 */
function resultOf({ withTopic }, { topic }, payload) {
  return withTopic ? { topic, payload } : payload;
}
