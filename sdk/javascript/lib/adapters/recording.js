// Reads a provider's stream inside a function of ctx.run, and passes its parts to onStream meanwhile.

import { generateId } from "ai";
import { logError } from "../base/errors.js";
import * as json from "../base/json.js";
import { currentScope, within } from "../base/scope.js";
import { BrokenStream, checkReason } from "./requests.js";

/** @import { Fields } from "../base/json.js" */
/** @import { DurableOptions, StreamChunk } from "../../ai.js" */

const HANDLER_MS = 10_000;

/**
 * Returns the parts of a complete reply as JSON, with one delta for each text and each tool's input.
 * @param {AsyncIterable<Fields>} stream
 * @param {AbortSignal} signal
 * @param {(part: any) => Promise<void>} notify
 */
export async function recordStream(stream, signal, notify) {
  /** @type {Fields[]} */
  const parts = [];
  /** @type {Map<string, Fields>} */
  const deltas = new Map();
  try {
    for await (const part of stream) {
      signal.throwIfAborted();
      if (part.type === "error") throw part.error;
      if (part.type !== "raw" && part.type !== "ping") append(parts, deltas, json.encode(part));
      await notify(part);
    }
  } catch (error) {
    throw new BrokenStream(error);
  }
  checkComplete(parts);

  // In each replay, the library would make up what the provider has left out.
  const isMetadata = (/** @type {Fields} */ part) => part.type === "response-metadata";
  const defaults = { type: "response-metadata", id: generateId(), timestamp: new Date().toISOString() };
  const metadata = Object.assign(defaults, ...parts.filter(isMetadata).map(json.withoutEmpty));
  const recorded = parts.filter((part) => !isMetadata(part));
  recorded.splice(recorded[0].type === "stream-start" ? 1 : 0, 0, metadata);
  return recorded;
}

/**
 * @param {Fields[]} parts
 * @param {Map<string, Fields>} deltas The deltas of the parts that have not ended. A later part may have the same ID.
 * @param {Fields} part
 */
function append(parts, deltas, part) {
  const key = `${part.type.replace(/-(delta|end)$/, "")} ${part.id}`;
  if (part.type.endsWith("-end")) deltas.delete(key);

  const earlier = deltas.get(key);
  if (earlier) Object.assign(earlier, part, { delta: earlier.delta + part.delta });
  else parts.push(part);
  if (!earlier && part.type.endsWith("-delta")) deltas.set(key, part);
}

/** @param {Fields[]} parts */
function checkComplete(parts) {
  const reason = parts.findLast(({ type }) => type === "finish")?.finishReason;
  if (!reason || (["other", "interrupted"].includes(reason.unified) && !reason.raw)) {
    throw new BrokenStream("the stream has no finish reason");
  }
  checkReason(reason, parts);
}

/**
 * Returns a function that passes the parts of one attempt to a handler, until that fails.
 * @param {DurableOptions["onStream"]} onStream
 * @param {Pick<StreamChunk, "tenant" | "run" | "request">} source
 */
export function notifier(onStream, source) {
  const scope = { ...currentScope() }; // a copy, so that a misuse of the SDK does not fail the request
  let index = 0;

  return async (/** @type {StreamChunk["event"]} */ event) => {
    if (!onStream) return;

    const chunk = { ...source, index: index++, text: event.type === "text-delta" ? event.delta : "", event };
    try {
      await withTimeout(() => within(scope, () => onStream?.(chunk)));
    } catch (error) {
      onStream = undefined;
      logError("onStream has failed, and gets no more chunks of this attempt: ", error);
    }
  };
}

/** @param {() => unknown} handle No timer can interrupt it if it is synchronous. */
async function withTimeout(handle) {
  const start = performance.now();
  let timer;
  const timeout = new Promise((resolve) => (timer = setTimeout(resolve, HANDLER_MS, true)));
  try {
    const late = await Promise.race([Promise.resolve(handle()).then(() => false), timeout]);
    if (late || performance.now() - start > HANDLER_MS)
      throw new Error(`a chunk took over ${HANDLER_MS / 1000} seconds`);
  } finally {
    clearTimeout(timer);
  }
}
