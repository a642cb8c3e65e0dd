// Makes the spans of a workflow's agents, so that no replay repeats one. The library's own telemetry stays off.
//
// A run has one trace, whose root a live step notes in its entry. A model request has its span inside the recorded
// function. A call has its span in the step that gets the result.

import { createRequire } from "node:module";
import { logError } from "../base/errors.js";
import * as json from "../base/json.js";
import { within } from "../base/scope.js";
import { warn } from "../base/warnings.js";
import { beforeExit } from "../host/program.js";
import { executionOf } from "../workflow/context.js";

/** @import { Fields } from "../base/json.js" */
/** @import { Workflow } from "../workflow/context.js" */

const MAX_CONTENT = 32_000; // characters of a tool's arguments or result
const FLUSH_MS = 2000;

/** @type {any} The package `@opentelemetry/api`. */
let api;
/** @type {any} The package `@ai-sdk/otel`, which has the GenAI formats of messages. */
let formats;

/** Loads the packages that only an app with tracing needs. */
export function loadTracing() {
  try {
    const require = createRequire(import.meta.url);
    [api, formats] = [require("@opentelemetry/api"), require("@ai-sdk/otel")];
  } catch (cause) {
    throw new TypeError("the option tracing needs the packages @opentelemetry/api and @ai-sdk/otel", { cause });
  }
  beforeExit.add(flush);
}

/** The node ends idle processes, and a batch of spans may still be waiting. */
function flush() {
  const flushed = api.trace.getTracerProvider().getDelegate?.().forceFlush?.();
  return Promise.race([flushed, new Promise((resolve) => setTimeout(resolve, FLUSH_MS))]);
}

/**
 * Returns the tracer of one generation, if it has spans.
 * @param {Workflow} ctx
 * @param {boolean | undefined} tracing The option of durable.
 * @param {Fields} [telemetry] The library's setting.
 */
export function tracerFor(ctx, tracing, telemetry = {}) {
  if (telemetry.isEnabled === false) return undefined;

  const integrations = [telemetry.integrations ?? Object(globalThis).AI_SDK_TELEMETRY_INTEGRATIONS ?? []].flat();
  if (tracing) return new Tracer(ctx, telemetry, integrations.find(({ tracer }) => tracer)?.tracer);
  if (integrations.length > 0) {
    warn("the app has set up telemetry, but a durable agent has spans only if durable gets tracing: true");
  }
  return undefined;
}

export class Tracer {
  #ctx;
  #execution;
  #telemetry;
  #tracer;

  /**
   * @param {Workflow} ctx
   * @param {Fields} telemetry
   * @param {any} tracer The tracer of the app's integration.
   */
  constructor(ctx, telemetry, tracer = api.trace.getTracer("postrider")) {
    this.#ctx = ctx;
    this.#execution = executionOf(ctx);
    this.#telemetry = telemetry;
    this.#tracer = tracer;
  }

  /** Starts the run's trace in a live step, unless the journal has one. */
  begin() {
    const { journal, reply, whenFinal } = this.#execution;
    if (!reply.enabled || this.#root()) return;

    const { tenant, agent, runName, now } = this.#ctx;
    const attributes = { "postrider.tenant": tenant, "postrider.workflow": agent, "postrider.run": runName };
    const span = safely(() => this.#tracer.startSpan(`workflow ${agent}`, { attributes, startTime: now, root: true }));
    const ids = span?.spanContext();
    if (!ids || !api.isSpanContextValid(ids))
      return warn("tracing has no effect, because the app has no tracer provider");

    journal.entry.trace = `00-${ids.traceId}-${ids.spanId}-${ids.traceFlags.toString(16).padStart(2, "0")}`;
    whenFinal.push(() => safely(() => span.end(now)));
  }

  /**
   * Makes one attempt of a model request in a span.
   * @param {Fields} model
   * @param {Fields[]} prompt
   * @param {() => Promise<any>} send
   */
  async request({ provider, modelId }, prompt, send) {
    const { recordInputs = true, recordOutputs = true } = this.#telemetry;
    const span = safely(() =>
      this.#start("chat", modelId, api.SpanKind.CLIENT, undefined, {
        "gen_ai.provider.name": provider.split(".")[0],
        "gen_ai.request.model": modelId,
        "gen_ai.input.messages": recordInputs ? JSON.stringify(formats.formatInputMessages(prompt)) : undefined,
      }),
    );
    if (!span) return send();

    try {
      const reply = await api.context.with(api.trace.setSpan(api.context.active(), span), send);
      safely(() => span.setAttributes(replyAttributes(reply, recordOutputs)));
      return reply;
    } catch (error) {
      safely(() => markFailed(span, error));
      throw error;
    } finally {
      safely(() => span.end());
    }
  }

  /**
   * Gives a call a span in the step that is the first to see its end.
   * @param {string} name
   * @param {string} id
   * @param {unknown} input
   * @param {Promise<unknown>} call
   */
  call(name, id, input, call) {
    this.begin();
    const { recordInputs = true, recordOutputs = true } = this.#telemetry;
    const started = this.#ctx.now;

    const end = (/** @type {unknown} */ result, /** @type {unknown} */ error = undefined) => {
      if (!this.#execution.reply.enabled) return;
      const ended = this.#ctx.now;
      const attributes = {
        "gen_ai.tool.name": name,
        "gen_ai.tool.call.id": id,
        "gen_ai.tool.call.arguments": recordInputs ? textOf(input) : undefined,
        "gen_ai.tool.call.result": recordOutputs ? textOf(result) : undefined,
      };
      const finish = () => {
        const span = this.#start("execute_tool", name, api.SpanKind.INTERNAL, started, attributes);
        if (error) markFailed(span, error);
        span.end(ended);
      };
      this.#execution.whenFinal.push(() => safely(finish));
    };
    call.then(end, (error) => end(String(error), error));
  }

  /** @returns {string | undefined} The W3C traceparent of the root. */
  #root() {
    return this.#execution.journal.entries.find((entry) => entry.trace)?.trace;
  }

  /**
   * Starts a child of the root.
   * @param {string} operation
   * @param {string} subject
   * @param {number} kind
   * @param {Date | undefined} startTime
   * @param {Fields} fields
   */
  #start(operation, subject, kind, startTime, fields) {
    const [, traceId, spanId, flags] = this.#root()?.split("-") ?? [];
    const parent = api.trace.setSpanContext(api.ROOT_CONTEXT, { traceId, spanId, traceFlags: parseInt(flags, 16) });
    const attributes = {
      "gen_ai.operation.name": operation,
      "gen_ai.agent.name": this.#telemetry.functionId,
      ...fields,
    };
    return this.#tracer.startSpan(`${operation} ${subject}`, { kind, startTime, attributes }, parent);
  }
}

/**
 * Returns the outcome of a recorded reply or stream in one form.
 * @param {any} reply
 * @returns {Fields}
 */
export function outcomeOf(reply) {
  if (!Array.isArray(reply)) return reply;

  const content = reply.map((part) => ({ ...part, type: part.type.replace(/-delta$/, ""), text: part.delta }));
  const response = reply.find(({ type }) => type === "response-metadata");
  return { ...reply.findLast(({ type }) => type === "finish"), content, response };
}

/**
 * @param {unknown} reply
 * @param {boolean} withContent
 */
function replyAttributes(reply, withContent) {
  const { usage, response, content, finishReason: reason } = outcomeOf(reply);
  const shown = content.filter((/** @type {Fields} */ { type }) => ["text", "reasoning", "tool-call"].includes(type));
  const messages = formats.formatOutputContent({ content: shown, finishReason: reason.unified });
  return {
    "gen_ai.response.id": response.id,
    "gen_ai.response.model": response.modelId,
    "gen_ai.response.finish_reasons": [reason.unified],
    "gen_ai.usage.input_tokens": usage?.inputTokens?.total,
    "gen_ai.usage.output_tokens": usage?.outputTokens?.total,
    "gen_ai.output.messages": withContent ? JSON.stringify(messages) : undefined,
  };
}

/**
 * Leaves out the error's text, which may quote an API key.
 * @param {any} span
 * @param {any} error
 */
function markFailed(span, error) {
  span.setAttribute("error.type", typeof error?.code === "string" ? error.code : String(error?.name));
  span.setStatus({ code: api.SpanStatusCode.ERROR });
}

/** @param {unknown} value */
function textOf(value) {
  return (typeof value === "string" ? value : json.canonicalText(value))?.slice(0, MAX_CONTENT);
}

/**
 * Calls the tracer outside the workflow, which must neither use the network nor fail with an exporter.
 * @param {() => any} action
 */
function safely(action) {
  try {
    return within({}, action);
  } catch (error) {
    return logError("a span was not exported: ", error);
  }
}
