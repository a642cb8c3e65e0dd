// Lets each request for a user's approval take one decision.
//
// The library reads requests and decisions from the history, which a browser may have changed or sent twice. So an agent
// of the app, the ledger, keeps the open requests. A decision counts only if it removes one.

import * as ai from "ai"; // see the note on imports in vercel.js
import { Failure } from "../base/errors.js";
import * as json from "../base/json.js";
import * as time from "../base/time.js";
import { programs } from "../host/program.js";
import { unansweredCalls } from "./stop.js";
import { parse } from "./tools.js";

/** @import { Fields } from "../base/json.js" */
/** @import { Context } from "../agents/handler.js" */
/** @import { Workflow } from "../workflow/context.js" */

const NOT_OPEN = "the approval is not open: it is already decided or has expired, or the model has not made this call";

/** The agents that are ledgers. The durable agents of an app share one. */
const ledgers = new WeakSet();

export class Ledger {
  #name;
  #seconds;

  /**
   * @param {import("../host/app.js").App} app
   * @param {true | string} name
   * @param {time.Duration} timeout
   */
  constructor(app, name, timeout = "30d") {
    this.#name = name === true ? "user-approvals" : name;
    this.#seconds = time.milliseconds(timeout) / 1000;

    const { agents } = /** @type {import("../host/program.js").Program} */ (programs.get(app));
    if (ledgers.has(Object(agents.get(this.#name)))) return;
    declare(app, this.#name, agents);
    ledgers.add(Object(agents.get(this.#name)));
  }

  /**
   * Opens the requests of a generation.
   * @param {Workflow} ctx
   * @param {Fields[]} content It must come from the model's replies, or a forged history could open a request.
   */
  open(ctx, content) {
    for (const { type, isAutomatic, approvalId, toolCall } of content) {
      if (type !== "tool-approval-request" || isAutomatic) continue;
      const key = keyOf(toolCall, approvalId);
      ctx.send(this.#name, this.#runOf(key), "request", { key, seconds: this.#seconds });
    }
  }

  /**
   * Closes the requests that a history approves or denies, and throws if one of them is not open.
   * @param {Workflow} ctx
   * @param {Fields[]} messages
   */
  async decide(ctx, messages) {
    this.#closeEarlierDenials(ctx, messages);
    const decisions = decisionsIn(messages);
    if (decisions.size === 0) return;

    // The library would notice this only after the approved tools have run, and drop their results.
    const toolCallIds = unansweredCalls(messages).flatMap(({ toolCallId: id }) => (decisions.has(id) ? [] : id));
    if (toolCallIds.length > 0) throw new ai.MissingToolResultsError({ toolCallIds });

    // With a fixed order, one of two runs with the same requests gets all of them.
    for (const key of [...decisions.values()].sort()) {
      if (await ctx.ask(this.#name, this.#runOf(key), "decide", { key })) continue;
      throw new Failure(NOT_OPEN, { code: "approval_not_open", retry: false });
    }
  }

  /**
   * A denial that a user's message follows is only history to the library. It may come again until the model has
   * answered, so a closed request is no error here.
   * @param {Workflow} ctx
   * @param {Fields[]} messages
   */
  #closeEarlierDenials(ctx, messages) {
    const earlier = messages.slice(0, messages.findLastIndex(({ role }) => role !== "user") + 1);
    if (earlier.length === messages.length || unansweredCalls(earlier).length > 0) return;

    for (const key of decisionsIn(earlier).values()) ctx.send(this.#name, this.#runOf(key), "decide", { key });
  }

  /**
   * The ledger has 16 runs, because each step stores a run's whole state.
   * @param {string} key
   */
  #runOf(key) {
    return `${this.#name}-${key[0]}`;
  }
}

/**
 * Returns a tool's rule whose function sees the input after the schema's defaults and transforms, as the tool will.
 * @param {any} rule
 * @param {Fields} [tool] Given if the library has only checked the input.
 */
export function withParsedInput(rule, tool) {
  if (typeof rule !== "function" || !tool) return rule;
  return async (/** @type {unknown} */ input, /** @type {Fields} */ options) => rule(await parse(tool, input), options);
}

/**
 * Is like withParsedInput, for the setting toolApproval.
 * @param {any} rules
 * @param {(name: string) => Fields | undefined} toolOf
 */
export function withParsedInputs(rules, toolOf) {
  if (typeof rules !== "function") {
    return Object.fromEntries(Object.entries(rules).map(([name, rule]) => [name, withParsedInput(rule, toolOf(name))]));
  }

  return (/** @type {Fields} */ { toolCall, ...options }) => {
    const rule = (/** @type {unknown} */ input) => rules({ ...options, toolCall: { ...toolCall, input } });
    return withParsedInput(rule, toolOf(toolCall.toolName))(toolCall.input);
  };
}

/**
 * @param {import("../host/app.js").App} app
 * @param {string} name
 * @param {Map<string, unknown>} agents The app's agents.
 */
function declare(app, name, agents) {
  /** @type {(state: { open: Fields }, ctx: Context) => void} */
  const begin = (state, { input, now }) => {
    if (!agents.has(input.from?.agent))
      throw new Failure("only the workflows of this app may open and decide approvals");
    state.open = Object.fromEntries(Object.entries(state.open).filter(([, expiry]) => expiry > now.getTime() / 1000));
  };

  app
    .agent(name, { pure: true, state: { open: /** @type {Fields} By key, the expiry in Unix seconds. */ ({}) } })
    .on("request", (state, ctx, { key, seconds }) => {
      begin(state, ctx);
      state.open[key] = ctx.now.getTime() / 1000 + seconds;
    })
    .on("decide", (state, ctx, { key }) => {
      begin(state, ctx);
      return Object.hasOwn(state.open, key) && delete state.open[key];
    })
    .on("postrider.restored", (state, { input }) => {
      if (input.source === "restore") state.open = {}; // any request in the backup may have been decided since
    });
}

/**
 * Returns the keys of the decisions that the library will act on, by call ID. It must select them as the library does:
 * from the last message, the first decision for each call, and the last call and request with each ID.
 * @param {Fields[]} messages
 */
function decisionsIn(messages) {
  const index = (/** @type {Fields[]} */ parts, /** @type {string} */ type, /** @type {string} */ id) =>
    new Map(parts.filter((part) => part.type === type).map((part) => [part[id], part]));

  const made = messages.flatMap(({ role, content }) => (role === "assistant" ? content : []));
  const last = messages.slice(-1).flatMap(({ role, content }) => (role === "tool" ? content : []));
  const calls = index(made, "tool-call", "toolCallId");
  const requests = index(made, "tool-approval-request", "approvalId");
  const results = index(last, "tool-result", "toolCallId");

  /** @type {Map<string, string>} */
  const keys = new Map();
  for (const { type, approvalId, approved } of last) {
    if (type !== "tool-approval-response") continue;
    if (typeof approved !== "boolean") {
      // The library would take "false" for an approval.
      throw new Failure("approved must be true or false in a decision", { code: "approval_invalid", retry: false });
    }
    const { toolCallId, isAutomatic } = requests.get(approvalId) ?? {};

    // convertToModelMessages gives a user's new denial a result at once. Any other result has ended its request.
    const result = results.get(toolCallId);
    const isNew = !result || (!approved && !isAutomatic && result.output.type === "execution-denied");
    if (isNew && !keys.has(toolCallId)) keys.set(toolCallId, keyOf(calls.get(toolCallId) ?? {}, approvalId));
  }
  return keys;
}

/**
 * @param {Fields} call
 * @param {string} approvalId It is unique on the node, whereas a model may reuse the ID of a call.
 */
function keyOf({ toolCallId, toolName, input }, approvalId) {
  return json.sha256(String(json.canonicalText([toolCallId, toolName, input, approvalId]))).slice(0, 32);
}
