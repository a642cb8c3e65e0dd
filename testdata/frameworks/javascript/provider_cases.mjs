// What each adapter must make of a provider's replies. The tests of both languages run these cases.
//
// A case has the replies, and the workflow's result or the code of its failure. Unless it says otherwise, each reply
// answers exactly one request, and no tool runs. The log must contain the text logged.

import { PROTOCOLS } from "./provider_protocols.mjs";

export const ANSWER = { text: "It costs 5 €" };
const CALL = { text: "One moment", euros: 5 };
const HALF = { text: "It costs" };
const CUTS = ["close", "drop", "reset"];

const TOKEN_LIMITS = { chat: "length", responses: "max_output_tokens", anthropic: "max_tokens", google: "MAX_TOKENS" };
const FILTERS = { chat: "content_filter", responses: "content_filter", anthropic: "refusal", google: "SAFETY" };
const OVERLOADS = {
  chat: [503, { type: "server_error" }],
  responses: [503, { code: "server_error" }],
  anthropic: [529, { type: "overloaded_error" }],
  google: [503, { code: 503, status: "UNAVAILABLE" }],
};
const REFUSALS = {
  chat: { type: "invalid_request_error", code: "context_length_exceeded" },
  responses: { code: "invalid_prompt" },
  anthropic: { type: "invalid_request_error" },
  google: { code: 400, status: "INVALID_ARGUMENT" },
};
const LASTING_REASONS = {
  anthropic: ["schema_enforcement_failed", "server_timeout"],
  google: ["MALFORMED_FUNCTION_CALL", "UNEXPECTED_TOOL_CALL", "MISSING_THOUGHT_SIGNATURE", "OTHER"],
};
const LASTING_CODES = ["bio_policy", "misalignment_policy_violation", "failed_to_download_image", "image_too_large"];

const times = (count, reply) => Array(count).fill(reply);
const answered = (...replies) => ({ replies: [...replies, ANSWER], result: ANSWER.text });
const paid = (...replies) => ({ ...answered(...replies, CALL), calls: ["pay"] });
const failed = (code, ...replies) => ({ replies, code });
const lasting = (reason, reply) => ({ ...failed("model_unavailable", ...times(4, reply)), logged: reason });

/** Returns the cases by name. */
export function cases(protocol, streamed) {
  const [status, overload] = OVERLOADS[protocol];
  const found = {
    text: answered(),
    "a call with its signature": paid(),
    overload: paid(...times(5, { status, error: overload })),
    refusal: failed("model_refused", { status: 400, error: REFUSALS[protocol] }),
    "a call at the token limit": failed("model_incomplete", { ...CALL, reason: TOKEN_LIMITS[protocol] }),
    "a filtered call": failed("model_incomplete", { ...CALL, reason: FILTERS[protocol] }),
  };

  for (const reason of LASTING_REASONS[protocol] ?? []) {
    found[`${reason} after text`] = lasting(reason, { ...HALF, reason });
    found[`${reason} after a call`] = lasting(reason, { ...CALL, reason });
    found[`${reason} alone`] = lasting(reason, { reason });
    found[`${reason} once`] = paid({ ...HALF, reason });
  }
  if (protocol === "chat") {
    found["the reason error"] = paid(...times(5, { ...HALF, reason: "error" }));
    found["an error with the status 200"] = paid(...times(5, { status: 200, error: overload }));
    found["an unknown reason"] = { replies: [{ ...ANSWER, reason: "eos" }], result: ANSWER.text };
  }
  if (protocol === "responses") {
    for (const code of LASTING_CODES) found[code] = lasting(code, { ...HALF, error: { code } });
    found["a failed response"] = paid(...times(5, { ...HALF, error: overload }));
    found["an unknown code"] = paid(...times(5, { ...HALF, error: { code: "new_trouble" } }));
    found["a refused response"] = failed("model_refused", { ...HALF, error: REFUSALS.responses });
    found["a call at the message limit"] = failed("model_incomplete", { ...CALL, reason: "max_messages" });
  }

  if (streamed) return { ...found, ...streamCases(protocol) };
  for (const cut of CUTS) found[`half a body, ${cut}`] = paid({ ...CALL, cut, after: 0.5 });
  return found;
}

function streamCases(protocol) {
  const [, overload] = OVERLOADS[protocol];
  const found = {
    "overload in the stream": paid(...times(5, { ...CALL, error: overload })),
    "overload as an error event": paid(...times(5, { ...CALL, error: overload, errorEvent: true })),
    "refusal in the stream": failed("model_refused", { ...HALF, error: REFUSALS[protocol], errorEvent: true }),
  };

  // One run meets each cut in turn: after every event, and in the middle of every event.
  const events = [...PROTOCOLS[protocol].events(CALL, {})];
  const end = events.findIndex(PROTOCOLS[protocol].isEnd);
  for (const cut of CUTS) {
    const replies = Array.from({ length: 2 * end + 2 }, (_, index) => ({ ...CALL, cut, after: index / 2 }));
    found[`every cut, ${cut}`] = paid(...replies);
  }

  // After its finish reason a reply is whole, so the client may take it or ask again.
  const all = [...PROTOCOLS[protocol].events(ANSWER, { stream_options: { include_usage: true } })];
  for (let after = all.findIndex(PROTOCOLS[protocol].isEnd) + 1; after < all.length; after += 0.5) {
    for (const cut of CUTS) {
      found[`${cut} after ${after} events`] = { ...answered({ ...ANSWER, cut, after }), whole: true };
    }
  }
  return found;
}

/** Returns replies that ask for a delay, each with the seconds that the next request must wait. */
export function delays(protocol) {
  const limited = (headers, error) => ({ status: 429, headers, error });
  const details = [{ "@type": "type.googleapis.com/google.rpc.RetryInfo", retryDelay: "20s" }];
  return {
    seconds: [limited({ "retry-after": "20" }), 20],
    milliseconds: [limited({ "retry-after-ms": "20500", "retry-after": "1" }), 20.5],
    date: [{ status: 503, retryIn: 120 }, 120],
    "beyond the cap": [limited({ "retry-after": "86400" }), 300],
    nonsense: [limited({ "retry-after": "soon" }), 1],
    negative: [limited({ "retry-after": "-5" }), 1],
    ...(protocol === "google" && { RetryInfo: [limited({}, { status: "RESOURCE_EXHAUSTED", details }), 20] }),
  };
}
