// Sends a model request inside a function of ctx.run, and turns the errors of Vercel's AI SDK into failures.

import { AISDKError, generateId } from "ai";
import { Failure, isTransient, log } from "../base/errors.js";
import * as json from "../base/json.js";
import { currentScope } from "../base/scope.js";

/** @import { Fields } from "../base/json.js" */

// Beyond this share of the journal's limit, nothing is retried, because a full journal would pause the run for good.
const JOURNAL_SHARE = 0.9;

const REQUEST_MS = 14 * 60_000; // a function of ctx.run has 15 minutes

// In a Failure's data, this key has the library's error that the Failure replaces.
const ORIGIN = "postrider/origin";

const KEY = /(?=[\w-]*\d)[\w-]{20,}|\bsk-[\w-]+/g;
const MAX_DELAY = 300; // in seconds

/** In a Failure's data, the least delay in seconds (after), and the most retries (limit). */
export const RETRY = "postrider/retry";

// Finish reasons and error codes that can recur on every attempt, each of which is paid.
const LASTING = [
  /^(MALFORMED_\w+|UNEXPECTED_TOOL_CALL|TOO_MANY_TOOL_CALLS|MISSING_THOUGHT_SIGNATURE)$/, // Gemini's
  /^(LANGUAGE|NO_IMAGE|(IMAGE_)?OTHER)$/,
  /^(schema_enforcement_failed|server_timeout)$/, // Anthropic's
  /^(data_residency_mismatch|\w+_policy(_violation)?|(\w+_)?image(_\w+)?)$/, // OpenAI's
];
const LASTING_RETRIES = 3;

// These errors refuse a request, although they arrive after the status 200.
const REFUSALS = ["invalid_request_error", "invalid_prompt", "context_length_exceeded"];

const CUTS = ["max_messages", "reasoning_deadline_exceeded"]; // the library takes them for the end of a call

/** A reply has begun, but has not ended properly. The cause may be an error, or any JSON from the provider. */
export class BrokenStream extends Error {
  /** @param {unknown} cause */
  constructor(cause) {
    const details = detailsOf(cause);
    super(details.message ?? String(cause), { cause });

    const statuses = [Object(cause).statusCode, details.status_code, details.status, details.code].map(Number);
    this.statusCode = statuses.find((status) => status >= 400 && status < 600);
  }
}

/**
 * Returns a model's reply as JSON, without the prompt and the HTTP headers.
 * @param {(signal: AbortSignal) => PromiseLike<Fields>} send
 * @returns {Promise<any>}
 */
export function request(send) {
  return attemptRequest(async (signal) => {
    const reply = await send(signal);
    checkReason(reply.finishReason, reply.content);

    const { id = generateId(), timestamp = new Date(), modelId } = reply.response ?? {};
    return json.encode({ ...reply, request: undefined, response: { id, timestamp, modelId } });
  });
}

/**
 * Refuses a reply whose finish reason says that it is not whole. Only text may be cut by a limit or a filter.
 * @param {{ unified: string, raw?: string }} finishReason
 * @param {Fields[]} parts
 */
export function checkReason(finishReason, parts) {
  const [unified, raw] = [finishReason.unified, finishReason.raw ?? finishReason.unified];
  if (["error", "interrupted"].includes(unified) || raw === "error" || isLasting(raw)) {
    throw new BrokenStream({ code: raw, message: `the reply has ended with the finish reason ${raw}` });
  }

  // After any other reason, the library would skip the calls and end as if the model had answered.
  const complete = ["stop", "tool-calls"].includes(unified) && !CUTS.includes(raw);
  if (complete || !parts.some(({ type }) => type.startsWith("tool-"))) return;

  const cause = { length: "the token limit", "content-filter": "a content filter" }[unified];
  const text = `${cause ?? `the finish reason ${raw}`} has cut off a reply with tool calls`;
  throw new Failure(text, { code: "model_incomplete", retry: false });
}

/** @param {string} [reason] */
function isLasting(reason = "") {
  return LASTING.some((pattern) => pattern.test(reason));
}

/**
 * Gives a part of a recorded reply its types back. The library takes a file's bytes as base64 too.
 * @param {Fields} part
 */
export function restoredPart(part) {
  if (part.type === "response-metadata") return { ...part, timestamp: new Date(part.timestamp) };
  return part.data?.type === "url" ? { ...part, data: { ...part.data, url: new URL(part.data.url) } } : part;
}

/** @param {(signal: AbortSignal) => Promise<unknown>} send */
export async function attemptRequest(send) {
  const [controller, interruption] = [new AbortController(), currentScope()?.signal];
  const abort = () => controller.abort(interruption?.reason ?? new DOMException("no answer in time", "TimeoutError"));
  interruption?.addEventListener("abort", abort);

  // The timer of AbortSignal.timeout would outlive the request, and keep its workflow and its span in memory.
  const timer = setTimeout(abort, REQUEST_MS).unref();

  try {
    return await send(controller.signal);
  } catch (error) {
    if (interruption?.aborted) throw error;

    const { statusCode, isRetryable, message } = Object(error);
    if (statusCode !== undefined || error instanceof BrokenStream) throw requestFailure(error);
    if (/invalid header value/.test(message)) throw invalidHeader();
    throw controller.signal.aborted || isRetryable || isTransient(error) ? requestFailure(error) : error;
  } finally {
    clearTimeout(timer);
    interruption?.removeEventListener("abort", abort);
  }
}

/** @param {any} error */
function requestFailure(error) {
  const { statusCode: status, isRetryable, message } = error;
  const inStream = error instanceof BrokenStream;
  const original = inStream ? Object(error.cause) : error;
  const [details, code] = [detailsOf(original), providerCode(original)];
  const refused = REFUSALS.includes(details.code) || REFUSALS.includes(details.type);
  const retry = status >= 400 ? status >= 500 || [408, 409, 429].includes(status) : !refused;
  const lasting = retry && isLasting(code);

  // The server's own words may quote the API key, so they are never stored.
  const problem = retry ? "no valid response" : "the provider refused it";
  const text = `the model request failed: ${lasting ? code : status >= 400 ? `HTTP ${status}` : problem}`;
  const words = [401, 403].includes(status) ? "check the API key" : String(message).slice(0, 500);
  log(`${text}: ${words.replace(KEY, "...")}`);

  const markers = Object.getOwnPropertySymbols(original).flatMap((symbol) => Symbol.keyFor(symbol) ?? []);
  const name = original instanceof Error ? original.name : undefined;
  const origin = { markers, fields: { name, statusCode: status, isRetryable: inStream ? retry : isRetryable } };

  const limit = lasting ? LASTING_RETRIES : undefined;
  const after = Math.min(requestedDelay(original), MAX_DELAY) || undefined;
  const advice = retry && (after || limit) ? { after, limit } : undefined;

  const data = { status, code: retry && !lasting ? undefined : code, [ORIGIN]: origin, [RETRY]: advice };
  const hasRoom = (currentScope()?.journalShare ?? 0) <= JOURNAL_SHARE;
  return new Failure(text, { code: retry ? "model_unavailable" : "model_refused", data, retry: retry && hasRoom });
}

/**
 * Returns the provider's description of an error. The gateway's errors have the response in their cause.
 * @param {any} error
 * @returns {Fields}
 */
function detailsOf(error) {
  let body = error;
  try {
    [body] = [JSON.parse(error.responseBody ?? error.cause.responseBody)].flat();
  } catch {
    // An error in a stream is its own description.
  }
  return [body?.response?.error, body?.error, body].find(json.isObject) ?? {};
}

/**
 * Returns the seconds that the server has asked to wait, or 0.
 * @param {any} error
 */
function requestedDelay(error) {
  const headers = error.responseHeaders ?? error.cause?.responseHeaders ?? {};
  const retryInfo = [detailsOf(error).details].flat().find((detail) => detail?.retryDelay); // Gemini's
  const delays = [
    Number(headers["retry-after-ms"]) / 1000,
    Number(headers["retry-after"]),
    (Date.parse(headers["retry-after"]) - Date.now()) / 1000,
    parseFloat(retryInfo?.retryDelay),
  ];
  return Math.max(delays.find(Number.isFinite) ?? 0, 0);
}

/** @param {unknown} error */
function providerCode(error) {
  const { code, type, status } = detailsOf(error);
  return [code, type, status].find(
    (text) => typeof text === "string" && /^[\w.-]{1,64}$/.test(text) && !text.match(KEY),
  );
}

/**
 * Returns a Failure for an error that a recorded reply has caused, because a pause would not help.
 * @param {unknown} error
 */
export function asFailure(error) {
  if (error instanceof Failure) return error;
  if (!AISDKError.isInstance(error) || /InvalidArgument|InvalidPrompt/.test(error.name)) return error;

  // The copied symbols keep isInstance working.
  return Object.assign(new Failure(error.message, { code: error.name }), error);
}

/**
 * Makes the failure of a request pass the isInstance of the error that it replaces.
 * @param {any} error
 */
export function restored(error) {
  const origin = error?.data?.[ORIGIN];
  if (origin === undefined) return error;

  delete error.data[ORIGIN];
  for (const marker of origin.markers) error[Symbol.for(marker)] = true;
  return withFields(error, origin.fields);
}

/**
 * Adds fields that are not enumerable, or the SDK would warn that they do not leave the workflow.
 * @param {Failure} failure
 * @param {any} fields
 */
export function withFields(failure, fields) {
  for (const key of Reflect.ownKeys(fields)) {
    Object.defineProperty(failure, key, { value: fields[key], enumerable: false, writable: true });
  }
  return failure;
}

/** Replaces the error of fetch, which quotes the header. */
function invalidHeader() {
  return new TypeError("a header of the model request is invalid; check the API key");
}
