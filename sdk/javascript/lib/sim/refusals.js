// What a node refuses: rules, inputs and effects that are invalid or too large. Each check throws a RangeError.

import * as json from "../base/json.js";
import { MAX_INPUT, MAX_STATE, isJournal } from "../base/limits.js";
import { NAME } from "../base/names.js";
import { overlap } from "../base/topics.js";

export const MAX_RECORD = 256 << 10;
export const MAX_RESULT = 1 << 20;
export const MAX_CONTINUE = 10_000;

const [MAX_EFFECTS, MAX_WORKFLOW_EFFECTS, MAX_EFFECT_BYTES] = [1000, 10_000, 8 << 20];
const [MAX_TYPES, MAX_REMOTE_TYPES] = [4 << 20, 64 << 10];
const [MAX_TYPE, MAX_SUBJECT, MAX_TOPIC] = [255, 1024, 65535];
const CONTROL = /[\p{Cc}\p{NChar}]/u;

// The ends of the errors about the size of data, in the node's words.
const ADVICE = "keep large data in a file, and pass a reference to it";
const FIXED_ADVICE = `(a fixed limit); ${ADVICE}`;
const RECORD_ADVICE = `(--max-record); ${ADVICE}`;
export const RESULT_ADVICE = `(--tool-max-result); ${ADVICE}`;

export const PLACEHOLDER = /\{(\d+)(\.\.\.)?\}/g;

/**
 * @param {json.Fields} message
 * @returns {Uint8Array}
 */
export function payloadOf({ base64, text, data }) {
  return base64 === undefined ? Buffer.from(text ?? json.stringify(data)) : Buffer.from(base64, "base64");
}

/** @param {import("../agents/subscription.js").Subscription} rule */
export function checkRule({ filter, run = "" }) {
  if (overlap(filter, "postrider/v1/+/+/+/#")) refuse(`the filter ${filter} matches Postrider's own topics`);
  if (/^\$(share|queue)\//.test(filter)) refuse(`the filter ${filter} is a shared subscription, which a node refuses`);

  for (const [, number, rest] of run.matchAll(PLACEHOLDER)) {
    const level = filter.split("/")[Number(number)];
    if (level === undefined || (level === "#" && !rest)) {
      refuse(`the run ${run} needs level ${number}, which ${filter} does not guarantee`);
    }
  }
  if (/[{}]/.test(run.replace(PLACEHOLDER, ""))) {
    refuse(`the run ${run}: braces must contain the number of a topic level`);
  }
}

/** @param {string} topic */
export function checkTopic(topic, path = "") {
  checkText(`${path}topic`, topic, MAX_TOPIC);
  if (/[+#]/.test(topic)) refuse(`${path}topic: ${topic} has a wildcard`);
}

/**
 * Checks an input or a command, and returns the size of its data.
 * @param {json.Fields} input
 */
export function checkInput({ agent, run, type, data }, limit = MAX_INPUT, advice = FIXED_ADVICE, path = "") {
  if (agent?.split(/@(.*)/s, 2).some((/** @type {string} */ name) => !NAME.test(name))) {
    refuse(`${path}agent: a name has 1 to 64 characters from A-Z a-z 0-9 _ -`);
  }
  if (run !== undefined) checkText(`${path}run`, run, MAX_TOPIC);

  checkText(`${path}type`, type, MAX_TYPE);
  return checkSize(`${path}data:`, sizeOf(data), limit, advice);
}

/**
 * @param {json.Fields} reply
 * @param {number} maxRecord
 */
export function checkReply(reply, maxRecord) {
  const { state, events = [], commands = [], messages = [], calls = [] } = reply;
  checkSize("state:", sizeOf(state), MAX_STATE, FIXED_ADVICE);

  const limit = isJournal(state) ? MAX_WORKFLOW_EFFECTS : MAX_EFFECTS;
  const count = events.length + commands.length + messages.length + calls.length;
  if (count > limit) refuse(`effects: ${count} records; at most ${limit} per step are allowed`);
  for (const field of ["cancel", "cancel_calls"]) {
    const ids = reply[field]?.length;
    if (ids > limit) refuse(`${field}: has ${ids} IDs; at most ${limit} per step are allowed`);
  }

  let total = 0;
  for (const [i, event] of events.entries()) {
    total += checkInput(event, maxRecord, RECORD_ADVICE, `events[${i}].`);
    if ((event.subject ?? "") !== "") checkText(`events[${i}].subject`, event.subject, MAX_SUBJECT);
  }

  for (const [i, command] of commands.entries()) {
    total += checkInput(command, maxRecord, RECORD_ADVICE, `commands[${i}].`);
    if (command.type === "postrider.call.result") refuse(`commands[${i}].type: ${command.type} is reserved`);
  }

  for (const [i, { topic, ...payload }] of messages.entries()) {
    checkTopic(topic, `messages[${i}].`);
    if (/^postrider(\/|$)/.test(topic)) refuse(`messages[${i}].topic: ${topic} is reserved for Postrider`);
    total += checkSize(`messages[${i}]: payload`, payloadOf(payload).length, maxRecord, RECORD_ADVICE);
  }

  for (const [i, { tool, args }] of calls.entries()) {
    checkText(`calls[${i}].tool`, tool, MAX_TYPE);
    total += checkSize(`calls[${i}].args:`, sizeOf(args), maxRecord, RECORD_ADVICE);
  }

  if (total > MAX_EFFECT_BYTES) {
    refuse(`effects: records hold ${total} bytes; at most ${MAX_EFFECT_BYTES} per step are allowed ${FIXED_ADVICE}`);
  }
}

/**
 * @param {json.Fields} command
 * @param {boolean} remote
 * @param {number} maxRecord
 */
export function typesFit({ types, data }, remote, maxRecord) {
  return sizeOf(types) <= (remote ? Math.min(MAX_REMOTE_TYPES, maxRecord - sizeOf(data)) : MAX_TYPES);
}

/**
 * @param {string} message
 * @returns {never}
 */
export function refuse(message) {
  throw new RangeError(message);
}

/**
 * @param {string} path
 * @param {unknown} text
 * @param {number} limit
 */
function checkText(path, text, limit) {
  if (typeof text !== "string" || !text) refuse(`${path}: must be a string that is not empty`);
  if (CONTROL.test(text)) refuse(`${path}: ${JSON.stringify(text.slice(0, 40))} has a control character`);
  checkSize(`${path}:`, Buffer.byteLength(text), limit);
}

/**
 * @param {string} what
 * @param {number} size
 * @param {number} limit
 */
function checkSize(what, size, limit, advice = "") {
  if (size > limit) refuse(`${what} has ${size} bytes; at most ${limit} are allowed ${advice}`.trimEnd());
  return size;
}

/** @param {unknown} value */
function sizeOf(value) {
  return Buffer.byteLength(json.stringify(value ?? null));
}
